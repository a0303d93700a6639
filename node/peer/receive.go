package peer

import (
	"bytes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

// receiver is what the reading goroutine remembers.
//
// That a datagram is fresh, and not one that somebody recorded, follows from two things: it repeats a
// challenge that was drawn for its session when the session was first heard after another one (or
// after our own start), and its sequence is higher than any before. No clock is involved.
type receiver struct {
	bySession map[token]*session
	byHost    map[string]*peerState
	answered  map[string]answerPosition // by host

	lastKeyWarning time.Time // when a datagram of another key was last logged
	frame          frame
}

// answerPosition is the last of our datagrams that somebody answered.
type answerPosition struct {
	heartbeat uint64
	part      uint16
}

// session is one open socket of another host.
type session struct {
	id        token
	aead      cipher.AEAD
	root      []byte // of its key
	challenge token
	sequence  uint64 // the highest that counted
	boot      string
}

// peerState is one host with the session that counts and one that has not proved yet to be alive.
type peerState struct {
	name              string
	active, candidate *session
}

func (h *Heartbeats) readLoop() {
	buf := make([]byte, bufferSize)
	for {
		n, from, err := h.conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			h.config.Log.Warn("heartbeats: receiving failed", "error", err)
			select { // a network that is down would let this loop spin
			case <-h.done:
				return
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		if err := h.handle(buf[:n], from); errors.Is(err, errUnknownKey) && time.Since(h.receiver.lastKeyWarning) > keyWarningInterval {
			h.receiver.lastKeyWarning = time.Now()
			h.config.Log.Warn("heartbeats from " + from.String() + " are encrypted with another key: " +
				"compare the gossip keys of the two hosts")
		}
	}
}

// handle takes one datagram. It decrypts in place.
func (h *Heartbeats) handle(datagram []byte, from netip.AddrPort) error {
	id, sequence, err := parseHeader(datagram)
	if err != nil {
		return err
	}
	r := &h.receiver
	accepted, own := h.keysAndSession()
	s, f := r.bySession[id], &r.frame
	if s != nil && !slices.ContainsFunc(accepted, func(k sharedKey) bool { return bytes.Equal(k.root, s.root) }) {
		return errUnknownKey // it was accepted once
	}
	if s != nil {
		err = open(datagram, s.aead, sequence, f)
	} else {
		s, err = r.openNewSession(datagram, id, sequence, accepted)
	}
	if err != nil {
		return err
	}
	switch {
	case f.kind == kindHeartbeat && h.config.OnHeartbeat != nil:
		h.handleHeartbeat(s, f, sequence, from)
	case f.token != own:
		// For a former process on this address.
	case f.kind == kindChallenge:
		h.handleChallenge(f)
	case f.kind == kindAnswer && h.config.OnAnswer != nil && len(f.payloads) == 1:
		last := r.answered[string(f.host)]
		if f.heartbeat < last.heartbeat || f.heartbeat == last.heartbeat && f.part <= last.part {
			return nil
		}
		host := string(f.host)
		r.answered[host] = answerPosition{f.heartbeat, f.part}
		h.config.OnAnswer(Answer{Host: host, Heartbeat: f.heartbeat, Part: int(f.part) - 1, Payload: f.payloads[0], From: from})
	}
	return nil
}

// openNewSession finds the key of a session that is new here, and reads its first datagram.
func (r *receiver) openNewSession(datagram []byte, id token, sequence uint64, keys []sharedKey) (*session, error) {
	err := errUnknownKey
	for _, k := range keys {
		aead, cipherErr := k.sessionCipher(id)
		if cipherErr != nil {
			return nil, cipherErr
		}
		if err = open(slices.Clone(datagram), aead, sequence, &r.frame); err == nil { // a wrong key destroys what it reads
			return &session{id: id, aead: aead, root: k.root}, nil
		}
	}
	return nil, err
}

func (h *Heartbeats) handleHeartbeat(s *session, f *frame, sequence uint64, from netip.AddrPort) {
	p, ok := h.receiver.byHost[string(f.host)]
	if !ok {
		p = &peerState{name: string(f.host)}
		h.receiver.byHost[p.name] = p
	}
	switch {
	case s != p.active && s != p.candidate:
		// One place for a newcomer is enough: two processes of one name are a mistake anyway.
		h.receiver.forget(p.candidate)
		_, _ = rand.Read(s.challenge[:])
		s.boot, s.sequence = string(f.boot), 0
		p.candidate = s
		h.receiver.bySession[s.id] = s
		fallthrough
	case f.token != s.challenge:
		if sequence > s.sequence {
			h.reply(from, s.id, kindChallenge, f, s.challenge[:])
		}
		return
	case sequence <= s.sequence:
		return
	case s == p.candidate:
		h.receiver.forget(p.active)
		p.active, p.candidate = s, nil
	}
	s.sequence = sequence
	answer := h.config.OnHeartbeat(Heartbeat{
		Host: p.name, Boot: s.boot, Number: f.heartbeat, Part: int(f.part) - 1, Parts: int(f.parts),
		Sequence: sequence, Payloads: f.payloads, From: from,
	})
	if answer == nil {
		return
	}
	if len(answer) > PayloadLimit {
		h.config.Log.Error("heartbeats: an answer is too long", "host", p.name, "bytes", len(answer))
		return
	}
	h.reply(from, s.id, kindAnswer, f, answer)
}

func (r *receiver) forget(s *session) {
	if s != nil {
		delete(r.bySession, s.id)
	}
}
