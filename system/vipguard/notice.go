package vipguard

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/pgctl/pgctl/system/netif"
)

// A notice is a frame in which a host names virtual IPs that it claims. It has noticeMagic, a byte with the number of
// entries, and for each the address in 16 bytes (IPv4 is mapped) and Claim.Index as a big-endian 64-bit number. Like
// ARP, it is not authenticated.
const (
	noticeMagic   = "pgctl-vip-1\n"
	addressSize   = 16
	entrySize     = addressSize + 8
	maxEntries    = 50 // fit the smallest MTU of IPv6
	maxNoticeSize = len(noticeMagic) + 1 + maxEntries*entrySize
)

// Notify tells the guards of other hosts about the claims whose addresses are among present. It goes on after a frame
// that cannot be sent, and joins the errors.
func Notify(frames netif.Frames, present []netif.Address, claims []Claim) (err error) {
	byLink := map[int][]Claim{}
	for _, c := range claims {
		if a, ok := netif.FindOurs(present, c.Address); ok {
			byLink[a.Link] = append(byLink[a.Link], c)
		}
	}

	for link, all := range byLink {
		for some := range slices.Chunk(all, maxEntries) {
			err = errors.Join(err, frames.Broadcast(link, encodeNotice(some)))
		}
	}
	return err
}

func encodeNotice(claims []Claim) []byte {
	notice := append([]byte(noticeMagic), byte(len(claims)))
	for _, c := range claims {
		address := c.Address.As16()
		notice = append(notice, address[:]...)
		notice = binary.BigEndian.AppendUint64(notice, c.Index)
	}
	return notice
}

// parseNotice returns the indexes by address, or nil if frame is no notice.
func parseNotice(frame []byte) map[netip.Addr]uint64 {
	body, ok := bytes.CutPrefix(frame, []byte(noticeMagic))
	if !ok || len(body) == 0 {
		return nil
	}
	size := int(body[0]) * entrySize
	entries := body[1:]
	if len(entries) < size {
		return nil
	}

	indexes := map[netip.Addr]uint64{}
	for entry := range slices.Chunk(entries[:size], entrySize) {
		address := netip.AddrFrom16([addressSize]byte(entry)).Unmap()
		indexes[address] = binary.BigEndian.Uint64(entry[addressSize:])
	}
	return indexes
}
