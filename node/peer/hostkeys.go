package peer

import (
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"net/netip"
	"slices"
)

// The shared key hides datagrams from outsiders, but every host has it. So each datagram also ends with a MAC under a
// key that only its sender and its receiver can derive: X25519 of their host keys, then HKDF-SHA256.
const (
	macSize = 16 // of a truncated HMAC-SHA256
	// A session ID begins with this much of the SHA-256 of its host's name, so that no other host can use it.
	sessionOwnerSize = 6
)

var errForged = errors.New("heartbeat is not from the host that it names")

// HostKey is what a host has registered in the store.
type HostKey struct {
	Host    string         `json:"host"`
	Public  []byte         `json:"public"`           // X25519
	Address netip.AddrPort `json:"address,omitzero"` // of a server, to which heartbeats are sent
}

// pair is the state for the datagrams between this host and another.
type pair struct {
	HostKey
	mac hash.Hash // nil until it is needed
}

// SetHosts replaces the hosts with which datagrams are exchanged. All others are ignored.
func (h *Heartbeats) SetHosts(keys []HostKey) {
	h.mu.Lock()
	defer h.mu.Unlock()
	pairs := map[string]*pair{}
	servers := map[netip.AddrPort]string{}
	for _, key := range keys {
		pairs[key.Host] = &pair{HostKey: key}
		if old := h.pairs[key.Host]; old != nil && slices.Equal(old.Public, key.Public) {
			pairs[key.Host].mac = old.mac
		}
		if key.Address.IsValid() {
			servers[key.Address] = key.Host
		}
	}

	h.pairs = pairs
	h.servers = servers
}

// appendMAC appends the MAC of a datagram to or from host. The caller must hold h.mu.
func (h *Heartbeats) appendMAC(to, datagram []byte, host string) ([]byte, error) {
	p := h.pairs[host]
	if p == nil {
		return nil, fmt.Errorf("host %.80q has registered no key", host)
	}
	if p.mac == nil {
		key, err := h.pairKey(p.HostKey)
		if err != nil {
			return nil, fmt.Errorf("the key of host %s: %w", host, err)
		}
		p.mac = hmac.New(sha256.New, key)
	}

	p.mac.Reset()
	p.mac.Write(datagram)
	return p.mac.Sum(to)[:len(to)+macSize], nil
}

func (h *Heartbeats) pairKey(other HostKey) ([]byte, error) {
	public, err := ecdh.X25519().NewPublicKey(other.Public)
	if err != nil {
		return nil, err
	}
	secret, err := h.config.HostKey.ECDH(public)
	if err != nil {
		return nil, err
	}
	names := min(h.config.Host, other.Host) + " " + max(h.config.Host, other.Host)
	return hkdf.Key(sha256.New, secret, nil, "pgctl heartbeats between "+names, sha256.Size)
}

// authenticate verifies that a datagram, which still ends with its MAC, is from host.
func (h *Heartbeats) authenticate(datagram []byte, id token, host string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	end := len(datagram) - macSize
	want, err := h.appendMAC(make([]byte, 0, sha256.Size), datagram[:end], host)
	if err != nil || !hmac.Equal(want, datagram[end:]) || [sessionOwnerSize]byte(id[:]) != sessionOwner(host) {
		return errForged
	}
	return nil
}

func sessionOwner(host string) [sessionOwnerSize]byte {
	sum := sha256.Sum256([]byte(host))
	return [sessionOwnerSize]byte(sum[:])
}

// isReceiver reports whether host is the one to which a lane leads.
func (h *Heartbeats) isReceiver(lane uint32, host string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int(lane) < len(h.lanes) && h.servers[h.lanes[lane].target] == host
}
