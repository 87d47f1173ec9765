package client

import (
	"syscall"
	"time"
	"unsafe"
)

// systemClock reads CLOCK_BOOTTIME. It avoids x/sys to keep that module out of users' builds.
func systemClock() time.Duration {
	const clockBoottime = 7
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 { // some sandboxes lack CLOCK_BOOTTIME
		return wallClock()
	}
	return time.Duration(ts.Nano())
}
