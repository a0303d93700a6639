package process

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// CPUTime returns the CPU time that a process has used, or false if it does not exist. This takes one system call and
// no descriptor, and shows whether the process has run at all; see clock_getcpuclockid(3).
func CPUTime(pid int) (time.Duration, bool) {
	const cpuClockSched = 2
	var t unix.Timespec
	// The call cannot block, so the scheduler need not know of it.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(^pid<<3|cpuClockSched), uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano()), errno == 0
}
