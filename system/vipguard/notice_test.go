package vipguard

import (
	"maps"
	"net/netip"
	"testing"
)

func FuzzNotice(f *testing.F) {
	four := netip.MustParseAddr("10.0.0.100")
	six := netip.MustParseAddr("fd00::100")
	notice := encodeNotice([]Claim{{Address: four, Index: 7}, {Address: six, Index: 1 << 40}})
	padded := append(notice, make([]byte, entrySize)...)
	if got := parseNotice(padded); !maps.Equal(got, map[netip.Addr]uint64{four: 7, six: 1 << 40}) {
		f.Errorf("a padded notice is read as %v", got)
	}

	f.Add(notice)
	f.Add(notice[:len(notice)-1])
	f.Add([]byte(noticeMagic))
	f.Fuzz(func(t *testing.T, frame []byte) {
		indexes := parseNotice(frame)
		var claims []Claim
		for address, index := range indexes {
			claims = append(claims, Claim{Address: address, Index: index})
		}
		if again := parseNotice(encodeNotice(claims)); !maps.Equal(again, indexes) {
			t.Errorf("%v has become %v", indexes, again)
		}
	})
}
