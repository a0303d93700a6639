package netif

import (
	"errors"
	"net"
	"syscall"
)

// IsForeign reports whether this machine cannot listen on an IP address, because none of its interfaces has it.
func IsForeign(address string) bool {
	socket, err := net.ListenPacket("udp", net.JoinHostPort(address, "0"))
	if err == nil {
		_ = socket.Close() // nothing was written
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL)
}
