package explore

import "github.com/pgctl/pgctl/node/ha/sim/mutation"

// internalSteps generates the steps that involve no decision: PostgreSQL's own behavior (the facts P1 to P10
// in docs/internals/protocol.md) and the progress of a rule confirmation. Coarse configurations run them eagerly.
func (e *engine) internalSteps(s *state) {
	for i := range e.Nodes {
		n := &s.nodes[i]
		if n.role == down {
			continue
		}
		if n.waits != (n.names != namesEmpty) { // the checkpointer processes a reload (P4)
			t := *s
			t.nodes[i].waits = !n.waits
			if n.waits {
				t.acknowledge(i, n.end)
			}
			e.add(&t, step{kind: stepCheckpointerReload, a: uint8(i)})
		}
		if up := s.receiver(i); up >= 0 && n.upNode != uint8(up+1) { // the agent must terminate it by PID (P10)
			t := *s
			t.conn(up, i).receives = false
			e.add(&t, step{kind: stepTerminateReceiver, a: uint8(i)})
		}
		e.connect(s, i)
		if n.role == primary {
			e.confirmSteps(s, i)
		}
	}
	for up := range e.Nodes {
		for at := range e.Nodes {
			if s.conn(up, at).incarnation != 0 {
				e.senderSteps(s, up, at)
			}
		}
	}
}

// senderSteps generates the steps of the WAL sender from node up to node at.
func (e *engine) senderSteps(s *state, up, at int) {
	k, source := s.conn(up, at), &s.nodes[up]
	if k.names != source.names { // the sender processes a reload (P4)
		t := *s
		t.conn(up, at).names = source.names
		e.add(&t, step{kind: stepSenderReload, a: uint8(up), b: uint8(at)})
	}
	if k.receives || k.flushed != k.reported {
		e.processReply(s, up, at)
	}
	if !k.receives { // the upstream detects the half-open connection
		t := *s
		*t.conn(up, at) = conn{}
		e.add(&t, step{kind: stepSenderExit, a: uint8(up), b: uint8(at)})
	}
}

// drainInternalSteps applies internal steps to s in a fixed order until none is enabled.
func (e *engine) drainInternalSteps(s *state) {
	for first := len(e.out); ; {
		e.draining = true
		e.internalSteps(s)
		e.draining = false
		if len(e.out) == first {
			return
		}
		*s = e.out[first].state
		e.out = e.out[:first]
	}
}

// dataSteps generates client commits and WAL streaming.
func (e *engine) dataSteps(s *state) {
	for i := range e.Nodes {
		n := &s.nodes[i]
		e.write(s, i)
		if n.end > n.flushed && n.role == standby {
			t := *s
			t.nodes[i].flushed = n.end
			e.add(&t, step{kind: stepFlush, a: uint8(i)})
		}
		if n.replaying && n.role != down {
			t := *s
			t.nodes[i].replaying = false
			e.add(&t, step{kind: stepReplayDone, a: uint8(i)})
		}
		for up := range e.Nodes {
			e.receive(s, up, i)
		}
	}
}

// write commits a client transaction on an open primary.
func (e *engine) write(s *state, i int) {
	n := &s.nodes[i]
	if n.role != primary || !n.open || s.used[writes] >= e.Writes || n.end == maxWAL {
		return
	}
	t := *s
	t.used[writes]++
	w := &t.nodes[i]
	w.append(newRecord(w.timeline(w.end), w.incarnation, true))
	if !w.waits || w.end <= w.release {
		t.acknowledge(i, w.end)
	}
	e.add(&t, step{kind: stepCommit, a: uint8(i), b: w.end})
}

// connect connects a standby's WAL receiver to its configured upstream.
func (e *engine) connect(s *state, i int) {
	n := &s.nodes[i]
	if n.role != standby || n.upNode == 0 || s.receiver(i) >= 0 {
		return
	}
	up := int(n.upNode - 1)
	k, source := s.conn(up, i), &s.nodes[up]
	if source.role == down || k.incarnation != 0 && !mutation.StandbyCountedTwice.On() { // one connection per slot (P5)
		return
	}
	own, theirs := n.timeline(n.end), source.timeline(source.end)
	left, on := source.switchPoint(own, source.end)
	if !on || own > theirs {
		return // "requested timeline is not in this server's history"
	}
	t := *s
	duplicate := uint8(0)
	if k.incarnation == n.incarnation && k.epoch == n.upEpoch {
		duplicate = max(k.flushed, k.duplicate)
	}
	// The receiver first reports its own position, whether or not the sender has that WAL (P1).
	*t.conn(up, i) = conn{
		names: source.names, incarnation: n.incarnation, epoch: n.upEpoch, reported: n.flushed, receives: true,
		diverged: n.end > left, duplicate: duplicate,
	}
	e.add(&t, step{kind: stepConnect, a: uint8(i), b: uint8(up)})
}

// receive streams and flushes one record, or breaks the connection without the upstream noticing.
func (e *engine) receive(s *state, up, at int) {
	k, source, n := s.conn(up, at), &s.nodes[up], &s.nodes[at]
	archive := mutation.RestoreAfterPromise.On() && source.role == primary && n.role == standby && !k.receives &&
		n.end < source.flushed && n.commonPrefix(source) == n.end
	left, on := source.switchPoint(n.timeline(n.end), source.end)
	streams := k.receives && !k.diverged && on && n.end <= left // a sender stops at the switch point
	if streams && n.end < source.flushed || archive {
		t := *s
		m := &t.nodes[at]
		m.wal[m.end] = source.wal[m.end]
		m.end++
		if !mutation.WrittenAsFlushed.On() {
			m.flushed = m.end
		}
		if k.receives {
			t.conn(up, at).reported = m.end
		}
		e.add(&t, step{kind: stepReceive, a: uint8(at), b: m.end})
	}
	if k.receives && s.used[disconnects] < e.Disconnects {
		t := *s
		t.used[disconnects]++
		t.conn(up, at).receives = false
		e.add(&t, step{kind: stepDisconnect, a: uint8(at), b: uint8(up)})
	}
}

// processReply lets a WAL sender read a standby's reply and release commits according to its own copy of
// synchronous_standby_names (P4).
func (e *engine) processReply(s *state, up, at int) {
	t := *s
	k := t.conn(up, at)
	k.replied, k.flushed = true, max(k.flushed, k.reported)
	if n := &t.nodes[up]; n.op == probed && k.receives && k.reported >= n.opProbe {
		k.ackedProbe, k.names = true, n.names // a sender reloads before it reads replies to later WAL
	}
	if source := &t.nodes[up]; source.role == primary && k.names.counts(k.incarnation, k.epoch) {
		if upTo := t.quorumPosition(e, up, k.names); upTo > source.release {
			source.release = upTo
			t.acknowledge(up, upTo)
		}
	}
	if *k != *s.conn(up, at) || t.nodes[up].release != s.nodes[up].release {
		e.add(&t, step{kind: stepReply, a: uint8(up), b: uint8(at), c: k.flushed})
	}
}

// quorumPosition returns the highest position that by.acks() synchronous standbys have flushed. Each WAL
// sender decides from its own copy of the names whether its standby is synchronous.
func (s *state) quorumPosition(e *engine, up int, by names) uint8 {
	var answered [2 * maxNodes]uint8
	n := 0
	for i := range e.Nodes {
		k := s.conn(up, i)
		if k.incarnation == 0 || !k.replied || !k.names.counts(k.incarnation, k.epoch) {
			continue
		}
		answered[n] = k.flushed
		n++
		if k.duplicate != 0 {
			answered[n] = k.duplicate
			n++
		}
	}
	need := int(by.acks())
	if need > n {
		return 0
	}
	for range need - 1 { // drop the highest ones
		highest := 0
		for i := range n {
			if answered[i] > answered[highest] {
				highest = i
			}
		}
		answered[highest] = 0
	}
	last := uint8(0)
	for _, position := range answered[:n] {
		last = max(last, position)
	}
	return last
}

// stop ends all PostgreSQL processes and sessions on node i. Its standbys notice at once, but its own
// connection stays half-open on the upstream.
func (s *state) stop(e *engine, i int) {
	n := &s.nodes[i]
	n.role, n.open, n.upSincePromotion, n.waits, n.abandoned, n.release = down, false, false, false, n.end, 0
	n.resetConfirmation()
	n.confirmEpoch, n.confirmVersion = 0, 0
	for k := range e.Nodes {
		*s.conn(i, k) = conn{}
		if c := s.conn(k, i); c.receives {
			c.receives = false
		}
	}
}

// crash models a power loss, which discards unflushed WAL.
func (s *state) crash(e *engine, i int) {
	s.stop(e, i)
	n := &s.nodes[i]
	n.truncate(n.flushed)
	n.abandoned = min(n.abandoned, n.end)
	if mutation.SyncNamesNotDurable.On() {
		n.names, n.oldNames = n.oldNames, 0
	}
	if mutation.PromiseNotDurable.On() {
		n.promise, n.seenEpoch = 0, 0
	}
}

// resetConfirmation clears the confirmation in progress.
func (n *node) resetConfirmation() {
	n.op, n.opNames, n.opEpoch, n.opVersion, n.opJoint, n.opProbe = idle, 0, 0, 0, 0, 0
}
