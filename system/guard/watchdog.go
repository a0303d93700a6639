package guard

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// WatchdogState is the state of the watchdog device as reported by the guard.
type WatchdogState uint64

// Watchdog states. The values are stored in the deadline file.
const (
	WatchdogOff     WatchdogState = iota // not configured
	WatchdogMissing                      // configured, but the device cannot be used
	WatchdogIdle                         // configured, and no deadline is armed
	WatchdogArmed                        // running; resets the host if keepalives stop
)

// WatchdogTimeout is the time without a keepalive after which the device resets the host. It equals the lease
// time.
const WatchdogTimeout = 5 * time.Second

const keepaliveInterval = time.Second

// Watchdog sends keepalives to a Linux watchdog device while any deadline is armed; see the kernel's
// Documentation/watchdog/watchdog-api.rst. A nil *Watchdog does nothing.
type Watchdog struct {
	path     []byte // NUL-terminated
	ioctl    func(fd int, request uint, argument *int32) error
	fd       int // 0 while closed
	next     time.Duration
	failed   bool // arming or the last keepalive failed
	argument int32
}

// NewWatchdog returns a Watchdog for the device at path without opening it, or nil if path is empty.
func NewWatchdog(path string) *Watchdog {
	if path == "" {
		return nil
	}
	return &Watchdog{path: append([]byte(path), 0), ioctl: ioctl}
}

func ioctl(fd int, request uint, argument *int32) error {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(request), uintptr(unsafe.Pointer(argument)))
	if errno != 0 {
		return errno
	}
	return nil
}

// feed sends a keepalive if a deadline is armed, and stops the device otherwise.
func (w *Watchdog) feed(now time.Duration, armed bool) {
	switch {
	case w == nil || now < w.next:
		return
	case !armed:
		w.release()
		return
	}

	w.next = now + keepaliveInterval
	if w.fd == 0 && !w.arm() {
		w.failed = true
		return
	}
	w.failed = w.ioctl(w.fd, unix.WDIOC_KEEPALIVE, &w.argument) != nil
}

// arm starts the device by opening it and sets its timeout. It rejects a device that needs a longer timeout,
// which would reset the host only after another primary has been chosen.
func (w *Watchdog) arm() bool {
	fd, errno := openRaw(unix.AT_FDCWD, w.path, unix.O_WRONLY|unix.O_NONBLOCK)
	if errno != 0 {
		return false
	}
	w.fd = fd

	w.argument = int32(WatchdogTimeout / time.Second)
	err := w.ioctl(w.fd, unix.WDIOC_SETTIMEOUT, &w.argument)
	// The driver writes back the timeout that it actually uses.
	if actual := time.Duration(w.argument) * time.Second; err != nil || actual > WatchdogTimeout {
		w.release()
		return false
	}
	return true
}

// release stops the device with a magic close. A plain close would leave it running and reset the host.
func (w *Watchdog) release() {
	if w == nil || w.fd == 0 {
		return
	}
	_, _ = unix.Write(w.fd, magicClose) // a driver with nowayout cannot be stopped
	_ = unix.Close(w.fd)
	w.fd = 0
	w.failed = false
}

var magicClose = []byte("V")

func (w *Watchdog) state() WatchdogState {
	switch {
	case w == nil:
		return WatchdogOff
	case w.failed:
		return WatchdogMissing
	case w.fd == 0:
		return WatchdogIdle
	}
	return WatchdogArmed
}
