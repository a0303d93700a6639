package vipguard

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/pgctl/pgctl/system/netif"
)

// A notice is a frame in which a host names virtual IPs that it claims. It has noticeMagic, a byte with the number of
// entries, and for each the address in 16 bytes (IPv4 is mapped) and Claim.Index as a big-endian 64-bit number. A byte
// with the number of MACs follows, and for each of the sender's keys an HMAC-SHA-256 of all up to that byte, cut to 16
// bytes.
//
// A recorded notice can be sent again, but its indexes cannot be raised. So it takes nothing from a later claim.
const (
	noticeMagic   = "pgctl-vip-1\n"
	addressSize   = 16
	entrySize     = addressSize + 8
	maxEntries    = 45 // fit the smallest MTU of IPv6
	macSize       = 16
	maxMACs       = 10
	maxNoticeSize = len(noticeMagic) + 1 + maxEntries*entrySize + 1 + maxMACs*macSize
)

// Key authenticates notices, and is of no other use.
type Key [sha256.Size]byte

// Keys are those of one host.
type Keys struct {
	Current []Key `json:"current"` // several during a rotation
	// Retired keys, latest first, reach a guard whose daemon has missed a rotation. A notice that has only such a key
	// never takes an address away.
	Retired []Key `json:"retired,omitempty"`
}

// DeriveKeys returns the keys for notices that belong to gossip keys, and reveal nothing about those.
func DeriveKeys(current, retired [][]byte) Keys {
	return Keys{Current: derive(current), Retired: derive(retired)}
}

func derive(secrets [][]byte) (keys []Key) {
	for _, secret := range secrets {
		keys = append(keys, Key(hmacOf(secret, []byte("pgctl virtual IP notices"))))
	}
	return keys
}

func hmacOf(key, message []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(message)
	return mac.Sum(nil)
}

func (k Key) mac(message []byte) []byte { return hmacOf(k[:], message)[:macSize] }

// Notify tells the guards of other hosts about the claims whose addresses are among present. It goes on after a frame
// that cannot be sent, and joins the errors.
func Notify(frames netif.Frames, present []netif.Address, o Orders) (err error) {
	byLink := map[int][]Claim{}
	for _, c := range o.Claims {
		if a, ok := netif.FindOurs(present, c.Address); ok {
			byLink[a.Link] = append(byLink[a.Link], c)
		}
	}

	for link, all := range byLink {
		for some := range slices.Chunk(all, maxEntries) {
			err = errors.Join(err, frames.Broadcast(link, encodeNotice(some, o.Keys)))
		}
	}
	return err
}

func encodeNotice(claims []Claim, keys Keys) []byte {
	signed := append([]byte(noticeMagic), byte(len(claims)))
	for _, c := range claims {
		address := c.Address.As16()
		signed = append(signed, address[:]...)
		signed = binary.BigEndian.AppendUint64(signed, c.Index)
	}

	all := slices.Concat(keys.Current, keys.Retired)
	all = all[:min(len(all), maxMACs)]
	frame := append(slices.Clone(signed), byte(len(all)))
	for _, key := range all {
		frame = append(frame, key.mac(signed)...)
	}
	return frame
}

// notice is a frame that has been parsed, but not authenticated. The zero value says nothing.
type notice struct {
	link    int // index of the interface on which it has arrived
	indexes map[netip.Addr]uint64
	signed  []byte
	macs    []byte
}

// parseNotice returns the zero value if frame is no notice. The result refers to frame.
func parseNotice(frame []byte, link int) notice {
	body, ok := bytes.CutPrefix(frame, []byte(noticeMagic))
	if !ok {
		return notice{}
	}
	entries, rest, ok := cutList(body, entrySize)
	if !ok {
		return notice{}
	}
	macs, _, ok := cutList(rest, macSize)
	if !ok {
		return notice{}
	}

	n := notice{link: link, indexes: map[netip.Addr]uint64{}, signed: frame[:len(frame)-len(rest)], macs: macs}
	for entry := range slices.Chunk(entries, entrySize) {
		address := netip.AddrFrom16([addressSize]byte(entry)).Unmap()
		n.indexes[address] = binary.BigEndian.Uint64(entry[addressSize:])
	}
	return n
}

// cutList splits off a byte with a number, and that many elements of a size.
func cutList(data []byte, size int) (elements, rest []byte, ok bool) {
	if len(data) == 0 || len(data) <= int(data[0])*size {
		return nil, nil, false
	}
	end := 1 + int(data[0])*size
	return data[1:end], data[end:], true
}

func (n notice) isSignedWith(key Key) bool {
	want := key.mac(n.signed)
	for mac := range slices.Chunk(n.macs, macSize) {
		if hmac.Equal(mac, want) {
			return true
		}
	}
	return false
}

// rival returns the index that counts against a claim whose address is on the interface link, or 0.
func (n notice) rival(c Claim, link int, keys Keys) uint64 {
	index := n.indexes[c.Address]
	switch {
	case index == 0 || n.link != link:
		return 0
	case slices.ContainsFunc(keys.Current, n.isSignedWith):
		return index
	case index < c.Index && slices.ContainsFunc(keys.Retired, n.isSignedWith):
		return index
	}
	return 0
}
