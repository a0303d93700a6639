package peer

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

// A machine that returns to a snapshot with its memory goes on from an earlier sequence number, and its heartbeats look
// like replays. The receiver therefore answers a replay with the last number that it has accepted. Only a sender that
// has gone back in time has not sent that one yet, so neither delays nor an attacker's replays can raise the alarm.

// endedSessions is how many former sessions of a host a receiver remembers. Each start of a daemon begins one.
const endedSessions = 16

// endedSession is what remains of a session that another has replaced.
type endedSession struct {
	id       token
	sequence uint64 // the highest that was accepted
}

// end remembers how far s, which may be nil, has got.
func (p *peerState) end(s *session) {
	if s == nil {
		return
	}
	p.ended = slices.Insert(p.ended, 0, endedSession{s.id, s.sequence})
	p.ended = p.ended[:min(len(p.ended), endedSessions)]
}

// accepted returns the highest sequence number that was accepted in s, or 0.
func (p *peerState) accepted(s *session) uint64 {
	if s == p.active {
		return s.sequence
	}
	for _, e := range p.ended {
		if e.id == s.id {
			return e.sequence
		}
	}
	return 0
}

// rejectReplay reports whether a heartbeat is not newer than all of its session, and tells its sender so.
func (h *Heartbeats) rejectReplay(p *peerState, s *session, f *frame, sequence uint64, from netip.AddrPort) bool {
	accepted := p.accepted(s)
	if sequence > accepted {
		return false
	}
	h.reply(from, s.id, kindAccepted, f, binary.BigEndian.AppendUint64(nil, accepted))
	return true
}

// handleAccepted compares the last sequence number that a server has accepted with those that were sent.
func (h *Heartbeats) handleAccepted(payload []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(payload) != 8 || binary.BigEndian.Uint64(payload) <= h.sequence {
		return
	}

	select {
	case h.resumed <- struct{}{}:
	default:
	}
}

// Resumed returns a channel that is signaled when a server has heard from this process what it has yet to send. The
// machine was then reverted to a snapshot with its memory. No server accepts the heartbeats of this socket any more.
func (h *Heartbeats) Resumed() <-chan struct{} { return h.resumed }
