package netif

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

const macSize = 6

// neighbors tells the other machines on a link who has an address, and asks them. It uses ARP for IPv4 and NDP for
// IPv6, and requires CAP_NET_RAW.
type neighbors interface {
	// announce makes neighbors that know addr send its packets to this host.
	announce(addr netip.Addr) error
	// ask makes other owners of addr reply.
	ask(addr netip.Addr) error
	// receive reads one packet. If that claims an address, it returns the address and the owner.
	receive(deadline time.Time) (netip.Addr, net.HardwareAddr, error)
	Close() error
}

func openNeighbors(link *net.Interface, like netip.Addr) (neighbors, error) {
	if like.Is4() {
		return openARP(link)
	}
	return openNDP(link)
}

// Announce announces addresses of one family on link.
func Announce(link *net.Interface, addresses []netip.Addr) error {
	n, err := openNeighbors(link, addresses[0])
	if err != nil {
		return err
	}
	for _, addr := range addresses {
		err = errors.Join(err, n.announce(addr))
	}
	return errors.Join(err, n.Close())
}

// Probe asks for addresses of one family on link, and returns those that another machine claims within wait.
func Probe(link *net.Interface, addresses []netip.Addr, wait time.Duration) (map[netip.Addr]net.HardwareAddr, error) {
	n, err := openNeighbors(link, addresses[0])
	if err != nil {
		return nil, err
	}
	defer n.Close()

	for _, addr := range addresses {
		if err := n.ask(addr); err != nil {
			return nil, err
		}
	}

	owners := map[netip.Addr]net.HardwareAddr{}
	for deadline := time.Now().Add(wait); len(owners) < len(addresses); {
		addr, owner, err := n.receive(deadline)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil {
			return nil, err
		}
		if slices.Contains(addresses, addr) && !bytes.Equal(owner, link.HardwareAddr) {
			owners[addr] = owner
		}
	}
	return owners, nil
}

// arpHeader starts an ARP request for IPv4 over Ethernet (RFC 826). The sender's MAC and IP addresses follow, then the
// target's.
var arpHeader = []byte{0, 1, 8, 0, macSize, 4, 0, 1}

const arpSize = 28

type arp struct {
	*os.File
	link      *net.Interface
	broadcast *unix.SockaddrLinklayer
}

func openARP(link *net.Interface) (neighbors, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open an ARP socket: %w", err)
	}

	everyone := everyoneOn(link.Index, unix.ETH_P_ARP)
	if err := unix.Bind(fd, everyone); err != nil {
		return nil, errors.Join(fmt.Errorf("open an ARP socket on %s: %w", link.Name, err), unix.Close(fd))
	}
	return arp{os.NewFile(uintptr(fd), "arp"), link, everyone}, nil
}

// announce sends an ARP announcement, also called gratuitous ARP (RFC 5227, section 2.3).
func (a arp) announce(addr netip.Addr) error { return a.request(addr, addr) }

// ask sends an ARP probe, which changes no neighbor's cache (RFC 5227, section 2.1.1).
func (a arp) ask(addr netip.Addr) error { return a.request(netip.IPv4Unspecified(), addr) }

func (a arp) request(sender, target netip.Addr) error {
	packet := slices.Concat(arpHeader, a.link.HardwareAddr, sender.AsSlice(), make([]byte, macSize), target.AsSlice())
	return sendTo(a.File, packet, a.broadcast)
}

func (a arp) receive(deadline time.Time) (netip.Addr, net.HardwareAddr, error) {
	if err := a.SetReadDeadline(deadline); err != nil {
		return netip.Addr{}, nil, err
	}
	packet := make([]byte, arpSize)
	n, err := a.Read(packet)
	addr, owner := parseARP(packet[:n])
	return addr, owner, err
}

// parseARP returns the sender of a request or reply, or zero values for any other packet.
func parseARP(packet []byte) (netip.Addr, net.HardwareAddr) {
	if len(packet) < arpSize || !bytes.Equal(packet[:6], arpHeader[:6]) {
		return netip.Addr{}, nil
	}
	return netip.AddrFrom4([4]byte(packet[14:18])), packet[8:14]
}

// Fields of neighbor solicitations and advertisements (RFC 4861, sections 4.3, 4.4 and 4.6.1).
const (
	ndpOptionsStart  = 24
	ndpOverride      = 0x20
	ndpSourceMAC     = 1
	ndpTargetMAC     = 2
	ndpOptionUnit    = 8 // bytes
	ndpHopLimit      = 255
	ndpMaxPacketSize = 1280
)

type ndp struct {
	*ipv6.PacketConn
	link *net.Interface
}

func openNDP(link *net.Interface) (neighbors, error) {
	socket, err := net.ListenIP("ip6:ipv6-icmp", nil)
	if err != nil {
		return nil, fmt.Errorf("open an ICMPv6 socket: %w", err)
	}
	n := ndp{ipv6.NewPacketConn(socket), link}

	var filter ipv6.ICMPFilter
	filter.SetAll(true)
	filter.Accept(ipv6.ICMPTypeNeighborAdvertisement)
	if err := errors.Join(n.SetICMPFilter(&filter), n.SetMulticastLoopback(false)); err != nil {
		return nil, errors.Join(fmt.Errorf("open an ICMPv6 socket: %w", err), n.Close())
	}
	return n, nil
}

// announce sends an unsolicited neighbor advertisement (RFC 4861, section 7.2.6).
func (n ndp) announce(addr netip.Addr) error {
	return n.send(ipv6.ICMPTypeNeighborAdvertisement, ndpOverride, addr, ndpTargetMAC, net.IPv6linklocalallnodes)
}

// ask sends a neighbor solicitation to the solicited-node multicast group of addr (RFC 4291, section 2.7.1).
func (n ndp) ask(addr netip.Addr) error {
	group := net.ParseIP("ff02::1:ff00:0")
	copy(group[13:], addr.AsSlice()[13:])
	return n.send(ipv6.ICMPTypeNeighborSolicitation, 0, addr, ndpSourceMAC, group)
}

// send sends a message about target with this host's MAC address as its only option. The kernel adds the checksum.
func (n ndp) send(kind ipv6.ICMPType, flags byte, target netip.Addr, option byte, to net.IP) error {
	packet := slices.Concat(
		[]byte{byte(kind), 0, 0, 0, flags, 0, 0, 0}, target.AsSlice(), []byte{option, 1}, n.link.HardwareAddr)
	_, err := n.WriteTo(packet, &ipv6.ControlMessage{IfIndex: n.link.Index, HopLimit: ndpHopLimit}, &net.IPAddr{IP: to})
	return err
}

func (n ndp) receive(deadline time.Time) (netip.Addr, net.HardwareAddr, error) {
	if err := n.SetReadDeadline(deadline); err != nil {
		return netip.Addr{}, nil, err
	}
	packet := make([]byte, ndpMaxPacketSize)
	size, _, _, err := n.ReadFrom(packet)
	addr, owner := parseAdvertisement(packet[:max(size, 0)])
	return addr, owner, err
}

// parseAdvertisement returns the target of a neighbor advertisement and, if included, its MAC address.
func parseAdvertisement(packet []byte) (netip.Addr, net.HardwareAddr) {
	if len(packet) < ndpOptionsStart || packet[0] != byte(ipv6.ICMPTypeNeighborAdvertisement) {
		return netip.Addr{}, nil
	}

	target := netip.AddrFrom16([16]byte(packet[8:ndpOptionsStart]))
	for options := packet[ndpOptionsStart:]; len(options) >= ndpOptionUnit && options[1] > 0; {
		if options[0] == ndpTargetMAC {
			return target, options[2:ndpOptionUnit]
		}
		options = options[min(int(options[1])*ndpOptionUnit, len(options)):]
	}
	return target, nil
}
