package peer

import (
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/clock"
)

// Handshake is a TCP connection attempt whose progress only the kernel tracks. With package net, a process that gets no
// CPU for a while may see its deadline expire although the answer arrived in time.
type Handshake struct {
	fd  int
	err error
}

// ErrNoAnswer is the result of a Handshake that nothing has answered, or only a router.
var ErrNoAnswer = errors.New("no answer")

// StartHandshake sends a SYN to address. The caller must call Close.
func StartHandshake(address netip.AddrPort) *Handshake {
	if !address.IsValid() {
		return &Handshake{-1, unix.EINVAL}
	}
	ip, port := address.Addr().Unmap(), int(address.Port())
	family, to := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: port, Addr: ip.As16()})
	if ip.Is4() {
		family, to = unix.AF_INET, &unix.SockaddrInet4{Port: port, Addr: ip.As4()}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Connect(fd, to)
	}
	return &Handshake{fd, err}
}

// Result returns nil if the connection is established, unix.ECONNREFUSED, ErrNoAnswer, or a local error.
func (h *Handshake) Result() error {
	if errors.Is(h.err, unix.EINPROGRESS) && poll([]*Handshake{h}, 0) {
		code, err := unix.GetsockoptInt(h.fd, unix.SOL_SOCKET, unix.SO_ERROR)
		if h.err = err; code != 0 && unix.Errno(code) != unix.ECONNRESET && unix.Errno(code) != unix.EPIPE {
			h.err = unix.Errno(code)
		}
	}
	if errors.Is(h.err, unix.EINPROGRESS) || errors.Is(h.err, unix.EHOSTUNREACH) || errors.Is(h.err, unix.ENETUNREACH) ||
		errors.Is(h.err, unix.ETIMEDOUT) {
		return ErrNoAnswer
	}
	return h.err
}

// Close ends the connection or the attempt.
func (h *Handshake) Close() {
	if h.fd >= 0 {
		_ = unix.Close(h.fd) // nothing was written
	}
}

// AwaitHandshakes returns when all of them have been answered, or after timeout.
func AwaitHandshakes(timeout time.Duration, all ...*Handshake) {
	for end := clock.SinceBoot() + timeout; clock.SinceBoot() < end; {
		var pending []*Handshake
		answered := true
		for _, h := range all {
			if answered = !errors.Is(h.Result(), ErrNoAnswer) && answered; errors.Is(h.err, unix.EINPROGRESS) {
				pending = append(pending, h)
			}
		}
		if answered {
			return
		}
		poll(pending, end-clock.SinceBoot())
	}
}

// poll reports whether one of the attempts has ended within timeout. A signal may end the wait early.
func poll(all []*Handshake, timeout time.Duration) bool {
	var fds []unix.PollFd
	for _, h := range all {
		fds = append(fds, unix.PollFd{Fd: int32(h.fd), Events: unix.POLLOUT})
	}
	n, err := unix.Ppoll(fds, new(unix.NsecToTimespec(max(timeout, 0).Nanoseconds())), nil)
	return err == nil && n > 0
}
