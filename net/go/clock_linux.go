package palisade

import (
	"syscall"
	"time"
	"unsafe"
)

// sinceBoot reads a clock that goes on while the machine sleeps. That of package time does not.
func sinceBoot() time.Duration { return boot.read(readClocks()) }

// Go reads this clock by a system call, which takes ten times as long as time.Now.
var boot = cachedClock{slow: readBootTime}

func readBootTime() time.Duration {
	const clockBoottime = 7
	var now syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&now)), 0)
	if errno != 0 {
		return sinceStart()
	}
	return time.Duration(now.Nano())
}
