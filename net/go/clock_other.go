//go:build !linux

package palisade

import "time"

func sinceBoot() time.Duration { return sinceStart() }
