package palisade

import (
	"syscall"
	"time"
	"unsafe"
)

// sinceBoot reads a clock that goes on while the machine sleeps. That of package time does not.
func sinceBoot() time.Duration {
	const clockBoottime = 7
	var now syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&now)), 0)
	if errno != 0 {
		return sinceStart()
	}
	return time.Duration(now.Nano())
}
