//go:build !(linux || darwin || freebsd)

package palisade

func isLeftOpen(string) bool { return false }
