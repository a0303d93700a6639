package vipguard

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
	"testing"
)

// keysOf derives keys from one letter each.
func keysOf(current, retired string) Keys {
	return DeriveKeys(bytes.Split([]byte(current), nil), bytes.Split([]byte(retired), nil))
}

// No frame but the one that was signed counts, and none makes the parser fail.
func FuzzNotice(f *testing.F) {
	keys := keysOf("ab", "c")
	claims := []Claim{
		{Address: netip.MustParseAddr("10.0.0.100"), Index: 7},
		{Address: netip.MustParseAddr("fd00::100"), Index: 1 << 40},
	}
	want := map[netip.Addr]uint64{claims[0].Address: 7, claims[1].Address: 1 << 40}
	genuine := encodeNotice(claims, keys)
	padded := parseNotice(slices.Concat(genuine, make([]byte, entrySize)), 1)
	if !maps.Equal(padded.indexes, want) || !padded.isSignedWith(keys.Retired[0]) {
		f.Errorf("a padded notice is read as %v", padded)
	}

	for n := range genuine {
		changed := slices.Clone(genuine)
		changed[n] ^= 1
		f.Add(changed)
		f.Add(genuine[:n])
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		n := parseNotice(frame, 1)
		if slices.ContainsFunc(keys.Current, n.isSignedWith) && !maps.Equal(n.indexes, want) {
			t.Errorf("%v counts as genuine", n.indexes)
		}
	})
}

func TestLargestNoticeFits(t *testing.T) {
	const smallestMTU = 1280
	frame := encodeNotice(make([]Claim, maxEntries), keysOf("abc", "defghijk"))
	if len(frame) != maxNoticeSize || len(frame) > smallestMTU {
		t.Errorf("it has %d bytes, and the buffer %d", len(frame), maxNoticeSize)
	}
}
