package hosts

import (
	"fmt"
	"net"
	"net/netip"
	"os"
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

// SetAddress gives h another address from its next Start, and returns h with that. Nothing on its disks changes. It
// fails unless the address is in the network of a data center, which need not be that of h, and no running machine has
// it.
func (l *Lab) SetAddress(h Host, address netip.Addr) (Host, error) {
	if err := l.checkAddress(address); err != nil {
		return Host{}, err
	}
	h.Address = address
	return h, h.saveAddress()
}

// ShareAddress gives a duplicate the address of h from its next Start, although h may be running. Both then have one
// MAC address too, and packets go to the one that has sent last.
func (l *Lab) ShareAddress(duplicate, h Host) error {
	duplicate.Address = h.Address
	return duplicate.saveAddress()
}

func (l *Lab) checkAddress(address netip.Addr) error {
	if !address.Is4() || siteOf(address) < 0 || siteOf(address) >= len(l.Sites) {
		return fmt.Errorf("%s is not in the network of a data center, 10.77.1.0/24 to 10.77.%d.0/24", address, len(l.Sites))
	}

	for _, h := range l.Machines() {
		if h.Address == address && l.Running(h) {
			return fmt.Errorf("%s has the address %s", h.Name, address)
		}
	}
	return nil
}

func (h Host) saveAddress() error {
	return os.WriteFile(h.file("address"), []byte(h.Address.String()), 0o644)
}

// withSavedAddress returns h with the address that it was last given, if any.
func (h Host) withSavedAddress() Host {
	text, _ := os.ReadFile(h.file("address")) // most hosts have none
	if saved, err := netip.ParseAddr(string(text)); err == nil {
		h.Address = saved
	}
	return h
}
