package guard

import (
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// RaisePriority gives all threads real-time priority; see sched(7). It fails without CAP_SYS_NICE, in a control group
// that has no budget of real time, and in a build with cgo. The guard then still works, but competes for the CPU.
func RaisePriority() error {
	param := struct{ priority int32 }{50} // of 1 to 99, like the kernel's threads for interrupts
	_, _, errno := syscall.AllThreadsSyscall(
		unix.SYS_SCHED_SETSCHEDULER, 0, unix.SCHED_RR, uintptr(unsafe.Pointer(&param)))
	if errno != 0 {
		return os.NewSyscallError("sched_setscheduler", errno)
	}
	return nil
}
