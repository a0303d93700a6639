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

// receiver is the state of the reading goroutine.
//
// Replay protection does not depend on clocks. A datagram is accepted only if it echoes the random challenge
// generated when its session was first seen (after another session of that host, or after this process
// started), and its sequence number exceeds all previous ones.
type receiver struct {
	bySession map[token]*session
	byHost    map[string]*peerState
	answered  map[string]answerPosition // by host

	lastKeyWarning time.Time // rate-limits warnings about unknown keys
	frame          frame
	plain          []byte // holds its content
}

// answerPosition identifies the latest datagram that a host has answered.
type answerPosition struct {
	heartbeat uint64
	part      uint16
}

// session is the receiver's state for a remote socket.
type session struct {
	id        token
	aead      cipher.AEAD
	root      []byte // identifies the shared key that aead is derived from
	challenge token
	sequence  uint64 // highest sequence number accepted
	boot      string
}

// peerState holds a host's active session, and a candidate that has yet to pass its challenge.
type peerState struct {
	name              string
	active, candidate *session
	ended             []endedSession // the latest first
}

func (h *Heartbeats) readLoop() {
	buf := make([]byte, bufferSize)
	for {
		n, from, err := h.conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			h.config.Log.Warn("failed to receive heartbeat", "error", err)
			select { // avoid spinning while the network is down
			case <-h.done:
				return
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}

		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		err = h.handle(buf[:n], from)
		if errors.Is(err, errUnknownKey) && time.Since(h.receiver.lastKeyWarning) > keyWarningInterval {
			h.receiver.lastKeyWarning = time.Now()
			h.config.Log.Warn("received heartbeat encrypted with another key",
				"from", from, "hint", "compare the gossip keys of the two hosts")
		}
	}
}

// handle processes one datagram.
func (h *Heartbeats) handle(datagram []byte, from netip.AddrPort) error {
	id, sequence, err := parseHeader(datagram)
	if err != nil {
		return err
	}

	r := &h.receiver
	accepted, own := h.keysAndSession()
	s := r.bySession[id]
	f := &r.frame
	if s != nil && !slices.ContainsFunc(accepted, func(k sharedKey) bool { return bytes.Equal(k.root, s.root) }) {
		return errUnknownKey // the session's key has been retired
	}
	if s != nil {
		err = open(r.plain, datagram, s.aead, sequence, f)
	} else {
		s, err = r.openNewSession(datagram, id, sequence, accepted)
	}
	if err != nil {
		return err
	}
	if err := h.authenticate(datagram, id, string(f.host)); err != nil {
		return err
	}

	switch {
	case f.kind == kindHeartbeat && h.config.OnHeartbeat != nil:
		h.handleHeartbeat(s, f, sequence, from)
	case f.kind == kindClaim:
		v := h.judge(string(f.host), machine{string(f.boot), from.Addr()})
		h.reply(from, id, kindVerdict, f, []byte{byte(v)})
	case f.token != own || !h.isReceiver(f.lane, string(f.host)):
		// Addressed to an earlier session on this address, or from a host that was not asked.
	case f.kind == kindChallenge:
		h.handleVerdict(f.lane, verdictFree)
		h.handleChallenge(f)
	case f.kind == kindVerdict && len(f.payloads) == 1 && len(f.payloads[0]) == 1:
		h.handleVerdict(f.lane, verdict(f.payloads[0][0]))
	case f.kind == kindAccepted && len(f.payloads) == 1:
		h.handleAccepted(f.payloads[0])
	case f.kind == kindAnswer && h.config.OnAnswer != nil && len(f.payloads) == 1:
		last := r.answered[string(f.host)]
		if f.heartbeat < last.heartbeat || (f.heartbeat == last.heartbeat && f.part <= last.part) {
			return nil
		}
		host := string(f.host)
		r.answered[host] = answerPosition{f.heartbeat, f.part}
		h.config.OnAnswer(Answer{
			Host:      host,
			Heartbeat: f.heartbeat,
			Part:      int(f.part) - 1,
			Payload:   f.payloads[0],
			From:      from,
		})
	}
	return nil
}

// openNewSession tries each key on a datagram of an unknown session and decodes it into r.frame.
func (r *receiver) openNewSession(datagram []byte, id token, sequence uint64, keys []sharedKey) (*session, error) {
	err := errUnknownKey
	for _, k := range keys {
		aead, cipherErr := k.sessionCipher(id)
		if cipherErr != nil {
			return nil, cipherErr
		}
		if err = open(r.plain, datagram, aead, sequence, &r.frame); err == nil {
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

	if h.rejectReplay(p, s, f, sequence, from) {
		return
	}
	if s != p.active {
		if v := h.judge(p.name, machine{string(f.boot), from.Addr()}); v != verdictFree {
			h.reply(from, s.id, kindVerdict, f, []byte{byte(v)})
			return
		}
	}

	switch {
	case s != p.active && s != p.candidate:
		// One candidate per host suffices: the first to pass its challenge keeps other machines out.
		h.receiver.forget(p.candidate)
		_, _ = rand.Read(s.challenge[:])
		s.boot = string(f.boot)
		s.sequence = 0
		p.candidate = s
		h.receiver.bySession[s.id] = s
		fallthrough
	case f.token != s.challenge:
		h.reply(from, s.id, kindChallenge, f, s.challenge[:])
		return
	case s == p.candidate:
		p.end(p.active)
		h.receiver.forget(p.active)
		p.active = s
		p.candidate = nil
	}

	s.sequence = sequence
	h.recordHolder(p.name, machine{s.boot, from.Addr()})
	answer := h.config.OnHeartbeat(Heartbeat{
		Host:     p.name,
		Boot:     s.boot,
		Number:   f.heartbeat,
		Part:     int(f.part) - 1,
		Parts:    int(f.parts),
		Sequence: sequence,
		Payloads: f.payloads,
		From:     from,
	})
	if answer == nil {
		return
	}
	if len(answer) > PayloadLimit {
		h.config.Log.Error("dropped heartbeat answer that exceeds the size limit", "host", p.name, "bytes", len(answer))
		return
	}
	h.reply(from, s.id, kindAnswer, f, answer)
}

func (r *receiver) forget(s *session) {
	if s != nil {
		delete(r.bySession, s.id)
	}
}
