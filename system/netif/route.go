package netif

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
)

// SourceFor returns the address from which a new connection to an address would come, or the zero value without a
// route. It sends no packet.
func SourceFor(to netip.Addr) netip.Addr {
	source, _ := lookUpRoute(netip.Addr{}, to)
	return source
}

// LacksRoute reports whether the kernel has no route from the local address from to one or both ends of a network. from
// may be the zero value. It sends no packet, and returns false if it cannot tell.
func LacksRoute(from netip.Addr, network netip.Prefix) bool {
	if from.IsLoopback() || from.IsUnspecified() || from.Is4() != network.Addr().Is4() {
		from = netip.Addr{}
	}

	for _, to := range endsOf(network.Masked()) {
		_, err := lookUpRoute(from, to)
		// After ENETUNREACH, those of the route types unreachable, prohibit and blackhole; see ip-route(8).
		for _, noRoute := range []error{syscall.ENETUNREACH, syscall.EHOSTUNREACH, syscall.EACCES, syscall.EINVAL} {
			if errors.Is(err, noRoute) {
				return true
			}
		}
	}
	return false
}

// endsOf returns the first and the last address of a network. Addresses for documentation stand for the whole Internet,
// whose ends have special meanings.
func endsOf(network netip.Prefix) []netip.Addr {
	switch first := network.Addr(); {
	case network.Bits() == 0 && first.Is4():
		return []netip.Addr{netip.MustParseAddr("198.51.100.1")}
	case network.Bits() == 0:
		return []netip.Addr{netip.MustParseAddr("2001:db8::1")}
	}

	bytes := network.Addr().AsSlice()
	for bit := network.Bits(); bit < 8*len(bytes); bit++ {
		bytes[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(bytes)
	return []netip.Addr{network.Addr(), last}
}

// lookUpRoute connects a UDP socket, which makes the kernel choose a route and a source address.
func lookUpRoute(from, to netip.Addr) (source netip.Addr, err error) {
	var local *net.UDPAddr
	if from.IsValid() {
		local = net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}

	const discardPort = 9
	conn, err := net.DialUDP("udp", local, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discardPort)))
	if err != nil {
		return source, err
	}
	defer func() { _ = conn.Close() }() // nothing was sent
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr(), nil
}
