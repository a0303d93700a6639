package netif

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// etherType is the first of the two that IEEE 802 leaves to local use (RFC 9542, section 3).
const etherType = 0x88b5

// Frames is a socket for Ethernet broadcasts between pgctl's hosts. They reach the machines that ARP and NDP reach, and
// need neither an IP address nor an open port.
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

// Receive waits for a broadcast, and returns the size of its payload, which may be padded, and the index of its
// interface. It fails like Read, also at the deadline.
func (f Frames) Receive(payload []byte) (size, link int, err error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return 0, 0, err
	}

	for {
		var from unix.Sockaddr
		var receiveErr error
		err := raw.Read(func(fd uintptr) bool {
			size, from, receiveErr = unix.Recvfrom(int(fd), payload, 0)
			return !errors.Is(receiveErr, unix.EAGAIN)
		})
		if err := cmp.Or(err, receiveErr); err != nil {
			return 0, 0, err
		}

		// A frame of a VLAN that the host is not in arrives on the underlying interface, with another type.
		if source, ok := from.(*unix.SockaddrLinklayer); ok && source.Pkttype == unix.PACKET_BROADCAST {
			return size, source.Ifindex, nil
		}
	}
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
