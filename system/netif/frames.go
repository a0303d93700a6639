package netif

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// etherType is the first of the two that IEEE 802 leaves to local use (RFC 9542, section 3).
const etherType = 0x88b5

// Frames is a socket for Ethernet broadcasts between pgctl's hosts. They reach the machines that ARP and NDP reach, and
// need neither an IP address nor an open port. Read returns the payload of one frame, possibly with padding.
type Frames struct{ *os.File }

// OpenFrames returns a socket that only sends.
func OpenFrames() (Frames, error) { return openFrames(0) }

// ListenForFrames returns a socket that also receives the frames of other machines, on all interfaces.
func ListenForFrames() (Frames, error) { return openFrames(networkOrder(etherType)) }

func openFrames(protocol uint16) (Frames, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(protocol))
	if err != nil {
		return Frames{}, fmt.Errorf("open a packet socket: %w", err)
	}
	return Frames{os.NewFile(uintptr(fd), "frames")}, nil
}

// Broadcast sends one frame on the interface with the index link.
func (f Frames) Broadcast(link int, payload []byte) error {
	return sendTo(f.File, payload, everyoneOn(link, etherType))
}

func networkOrder(n uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, n))
}

func everyoneOn(link int, protocol uint16) *unix.SockaddrLinklayer {
	return &unix.SockaddrLinklayer{
		Protocol: networkOrder(protocol),
		Ifindex:  link,
		Halen:    macSize,
		Addr:     [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
	}
}

func sendTo(socket *os.File, packet []byte, to unix.Sockaddr) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}

	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = unix.Sendto(int(fd), packet, 0, to) })
	return errors.Join(err, sendErr)
}
