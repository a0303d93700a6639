package netif

import (
	"net"
	"net/netip"
	"testing"
)

func FuzzParsers(f *testing.F) {
	f.Add(append(arpHeader[:8:8], make([]byte, 20)...))
	f.Add(append([]byte{136}, append(make([]byte, 23), 2, 1, 0, 0, 0, 0, 0, 0)...))
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, parse := range []func([]byte) (netip.Addr, net.HardwareAddr){parseARP, parseAdvertisement} {
			if _, owner := parse(input); len(owner) != 0 && len(owner) != macSize {
				t.Errorf("owner = %s", owner)
			}
		}
	})
}
