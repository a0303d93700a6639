// Package netif adds IP addresses to the network interfaces of this host, removes them, and tells the neighbors.
// Changes need CAP_NET_ADMIN, and ARP and NDP need CAP_NET_RAW. Every function fails with the kernel's errno.
package netif

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// marker is the metric of the addresses that pgctl adds. It has no effect on an address without a prefix route, and
// tells a restarted daemon which addresses are its own without a file. `ip address` shows it.
const marker = 7432

// MaxSubnets bounds the size of a host's record.
const MaxSubnets = 32

// Address is an IP address of this host.
type Address struct {
	Prefix netip.Prefix // the address and its prefix length
	Link   int          // interface index
	Ours   bool         // added by pgctl
}

// execute sends one netlink request and returns the replies.
func execute(family int, kind netlink.HeaderType, flags netlink.HeaderFlags, data []byte) ([]netlink.Message, error) {
	conn, err := netlink.Dial(family, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Execute(netlink.Message{Header: netlink.Header{Type: kind, Flags: netlink.Request | flags}, Data: data})
}

// Addresses returns the global unicast addresses of this host; see rtnetlink(7).
func Addresses() ([]Address, error) {
	replies, err := execute(unix.NETLINK_ROUTE, unix.RTM_GETADDR, netlink.Dump, make([]byte, unix.SizeofIfAddrmsg))
	if err != nil {
		return nil, fmt.Errorf("list IP addresses: %w", err)
	}

	var all []Address
	for _, m := range replies {
		if len(m.Data) < unix.SizeofIfAddrmsg {
			continue
		}
		attributes, err := netlink.NewAttributeDecoder(m.Data[unix.SizeofIfAddrmsg:])
		if err != nil {
			return nil, fmt.Errorf("list IP addresses: %w", err)
		}

		a := Address{Link: int(binary.NativeEndian.Uint32(m.Data[4:]))}
		addr := netip.Addr{}
		for attributes.Next() {
			switch kind := attributes.Type(); {
			case kind == unix.IFA_LOCAL, kind == unix.IFA_ADDRESS && !addr.IsValid(): // the latter may be a peer's
				addr, _ = netip.AddrFromSlice(attributes.Bytes())
			case kind == unix.IFA_RT_PRIORITY:
				a.Ours = attributes.Uint32() == marker
			}
		}

		a.Prefix = netip.PrefixFrom(addr, int(m.Data[1]))
		if addr.IsGlobalUnicast() {
			a.Ours = a.Ours && a.Prefix.IsSingleIP()
			all = append(all, a)
		}
	}
	return all, nil
}

// FindOurs returns the one of addresses that pgctl has added as addr.
func FindOurs(addresses []Address, addr netip.Addr) (Address, bool) {
	for _, a := range addresses {
		if a.Ours && a.Prefix.Addr() == addr {
			return a, true
		}
	}
	return Address{}, false
}

// ethernet returns the interface of a if a gives it a subnet in which neighbors are found by ARP or NDP.
func (a Address) ethernet() (*net.Interface, bool) {
	if a.Prefix.IsSingleIP() {
		return nil, false
	}
	link, err := net.InterfaceByIndex(a.Link)
	return link, err == nil && len(link.HardwareAddr) == macSize && link.Flags&net.FlagBroadcast != 0
}

// Subnets returns the subnets in which this host can hold virtual IPs, as sorted CIDR blocks. It fails, and returns
// none, if the kernel does not list the addresses over netlink.
func Subnets() ([]string, error) {
	addresses, err := Addresses()
	var subnets []string
	for _, a := range addresses {
		if _, ok := a.ethernet(); ok {
			subnets = append(subnets, a.Prefix.Masked().String())
		}
	}

	slices.Sort(subnets)
	subnets = slices.Compact(subnets)
	return subnets[:min(len(subnets), MaxSubnets)], err
}

// InterfaceIn returns the interface that connects this host to subnet, a CIDR block. It fails if there is none.
func InterfaceIn(addresses []Address, subnet string) (*net.Interface, error) {
	for _, a := range addresses {
		if a.Prefix.Masked().String() != subnet {
			continue
		}
		if link, ok := a.ethernet(); ok {
			return link, nil
		}
	}
	return nil, fmt.Errorf("no interface has an address in %s", subnet)
}

func familyOf(addr netip.Addr) byte {
	if addr.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

// AddAddress adds addr to an interface until it is removed or the host reboots. It has no prefix, and an IPv6 address
// is deprecated, so that outgoing connections never use it. Duplicate address detection is off, because it takes
// seconds and fails while the former holder still answers.
func AddAddress(link int, addr netip.Addr) error {
	attributes := netlink.NewAttributeEncoder()
	attributes.Uint32(unix.IFA_RT_PRIORITY, marker)
	attributes.Uint32(unix.IFA_FLAGS, unix.IFA_F_NODAD|unix.IFA_F_NOPREFIXROUTE)
	if addr.Is6() {
		lifetimes := make([]byte, unix.SizeofIfaCacheinfo) // preferred for 0 s, valid forever
		binary.NativeEndian.PutUint32(lifetimes[4:], ^uint32(0))
		attributes.Bytes(unix.IFA_CACHEINFO, lifetimes)
	}

	a := Address{Link: link, Prefix: netip.PrefixFrom(addr, addr.BitLen())}
	return changeAddress(unix.RTM_NEWADDR, netlink.Create|netlink.Excl, a, attributes)
}

// RemoveAddress removes one of [Addresses]. It is no error if that is already gone.
func RemoveAddress(a Address) error {
	err := changeAddress(unix.RTM_DELADDR, 0, a, netlink.NewAttributeEncoder())
	if errors.Is(err, unix.EADDRNOTAVAIL) {
		return nil
	}
	return err
}

func changeAddress(
	kind netlink.HeaderType, flags netlink.HeaderFlags, a Address, attributes *netlink.AttributeEncoder,
) error {
	addr := a.Prefix.Addr()
	attributes.Bytes(unix.IFA_LOCAL, addr.AsSlice())
	attributes.Bytes(unix.IFA_ADDRESS, addr.AsSlice())
	encoded, err := attributes.Encode()
	if err != nil {
		return err
	}

	header := binary.NativeEndian.AppendUint32([]byte{familyOf(addr), byte(a.Prefix.Bits()), 0, 0}, uint32(a.Link))
	_, err = execute(unix.NETLINK_ROUTE, kind, netlink.Acknowledge|flags, append(header, encoded...))
	return err
}
