package model

import (
	"net/netip"
	"strings"
)

// ParseAddressRange parses FIRST-LAST, a CIDR block or one address. ok is false unless they are unicast addresses.
func ParseAddressRange(text string) (first, last netip.Addr, ok bool) {
	if block, err := netip.ParsePrefix(text); err == nil && block == block.Masked() {
		first = block.Addr()
		last = LastAddress(block)
	} else {
		from, to, isRange := strings.Cut(text, "-")
		first, _ = netip.ParseAddr(from) // a malformed address is not unicast
		last = first
		if isRange {
			last, _ = netip.ParseAddr(to)
		}
	}

	plain := func(a netip.Addr) bool { return a.IsGlobalUnicast() && a.Zone() == "" && !a.Is4In6() }
	return first, last, plain(first) && plain(last) && first.Is4() == last.Is4() && !last.Less(first)
}

// LastAddress returns the highest address of a network.
func LastAddress(block netip.Prefix) netip.Addr {
	octets := block.Addr().AsSlice()
	for bit := block.Bits(); bit < 8*len(octets); bit++ {
		octets[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(octets)
	return last
}
