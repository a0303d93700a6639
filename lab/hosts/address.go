package hosts

import (
	"net"
	"net/netip"
)

// Each site uses the network 10.77.SITE.0/24. The router is .1 and hosts start at .11. MAC addresses are
// derived from IP addresses, so the router needs ARP only for virtual IPs.
const firstHost = 11

func address(site, n int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 77, byte(site + 1), byte(firstHost + n)})
}

func gateway(site int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 77, byte(site + 1), 1})
}

// siteOf returns the index of the site that contains a, or -1.
func siteOf(a netip.Addr) int {
	b := a.As4()
	if b[0] != 10 || b[1] != 77 || b[2] == 0 {
		return -1
	}
	return int(b[2]) - 1
}

// indexInSite returns the zero-based index of h within its data center.
func (h Host) indexInSite() int { return int(h.Address.As4()[3]) - firstHost }

func (h Host) site() int { return siteOf(h.Address) }

// macAddress returns the locally administered MAC address for a.
func macAddress(a netip.Addr) net.HardwareAddr {
	b := a.As4()
	return net.HardwareAddr{0x02, 0x77, b[0], b[1], b[2], b[3]}
}
