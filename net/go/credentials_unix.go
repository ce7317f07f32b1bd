//go:build linux || darwin || freebsd

package palisade

import (
	"os"
	"slices"
	"syscall"
)

// isLeftOpen tells whether the command line would refuse a secret for its mode. Platforms mount secrets readable for
// all where only one program can see them, so a file that this user cannot change is accepted.
func isLeftOpen(file string) bool {
	const readOnlyMount = 1
	var there syscall.Stat_t
	var mount syscall.Statfs_t
	if syscall.Stat(file, &there) != nil || there.Mode&syscall.S_IFMT != syscall.S_IFREG ||
		syscall.Statfs(file, &mount) != nil || mount.Flags&readOnlyMount != 0 ||
		slices.Contains([]string{"yes", "true", "on", "1"}, trim(os.Getenv("PALISADE_OPEN_SECRETS"))) {
		return false
	}
	user := os.Geteuid()
	isExposed := there.Mode&0o037 != 0 || (there.Mode&0o040 != 0 && there.Uid != 0)
	isGiven := there.Mode&0o200 == 0 || (int(there.Uid) != user && user != 0)
	return isExposed && (there.Mode&0o022 != 0 || !isGiven)
}
