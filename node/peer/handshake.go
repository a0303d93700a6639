package peer

import (
	"errors"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// ErrNoAnswer is the result of a Handshake that nothing has answered, or only a router.
var ErrNoAnswer = errors.New("no answer")

// Handshake opens and closes a TCP connection to address, which has the form IP:PORT. It returns nil,
// unix.ECONNREFUSED, ErrNoAnswer after timeout, or a local error.
//
// It asks the kernel once more after the timeout. With package net, a process that gets no CPU for a while may see its
// deadline expire although the answer arrived in time.
func Handshake(address string, timeout time.Duration) error {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	return connect(target, timeout, func(int) error { return nil })
}

// HalfOpen is like Handshake, but answers the SYN-ACK with a reset. The listening process never sees the connection,
// so PostgreSQL neither forks nor logs. If the caller gets no CPU for 200 ms, the kernel completes the handshake.
// The errors are those of Handshake.
func HalfOpen(target netip.AddrPort, timeout time.Duration) error {
	err := connect(target, timeout, func(fd int) error {
		return errors.Join(
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 1), // on a client, it delays the last ACK
			unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
		)
	})
	if errors.Is(err, unix.EACCES) { // "administratively prohibited" in ICMPv6
		return ErrNoAnswer
	}
	return err
}

func connect(target netip.AddrPort, timeout time.Duration, setOptions func(fd int) error) error {
	ip := target.Addr().Unmap()
	port := int(target.Port())
	family := unix.AF_INET6
	to := unix.Sockaddr(&unix.SockaddrInet6{Port: port, Addr: ip.As16()})
	if ip.Is4() {
		family = unix.AF_INET
		to = &unix.SockaddrInet4{Port: port, Addr: ip.As4()}
	}

	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	socket := os.NewFile(uintptr(fd), target.String())
	defer func() { _ = socket.Close() }() // nothing was written
	if err := setOptions(fd); err != nil {
		return err
	}

	err = unix.Connect(fd, to)
	ended := func(uintptr) bool { // repeating connect(2) returns the state of the attempt
		if errors.Is(err, unix.EINPROGRESS) || errors.Is(err, unix.EALREADY) {
			err = unix.Connect(fd, to)
		}
		return !errors.Is(err, unix.EALREADY)
	}
	if raw, rawErr := socket.SyscallConn(); rawErr == nil && socket.SetWriteDeadline(time.Now().Add(timeout)) == nil {
		_ = raw.Write(ended) // it can only time out
	}

	switch {
	case !ended(0), errors.Is(err, unix.EHOSTUNREACH), errors.Is(err, unix.ENETUNREACH), errors.Is(err, unix.ETIMEDOUT):
		return ErrNoAnswer
	case errors.Is(err, unix.ECONNRESET), errors.Is(err, unix.EPIPE): // established, and already closed
		return nil
	}
	return err
}
