package explore

import (
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// agentSteps generates the actions of agents on their instances. An agent's view of the store may be stale.
// Where that matters, a step depends only on the agent's durable state and on the primaries of past epochs.
func (e *engine) agentSteps(s *state) {
	for i := range e.Nodes {
		n := &s.nodes[i]
		if !n.hasData {
			e.clone(s, i)
			continue
		}
		switch n.role {
		case down:
			e.start(s, i)
		case standby:
			e.detach(s, i)
			e.followSwitchoverTarget(s, i)
			e.stopInstance(s, i)
			e.recordPromise(s, i)
			e.follow(s, i)
			e.catchUp(s, i)
			e.promoteCandidate(s, i)
		case primary:
			e.stopInstance(s, i)
			e.openPrimary(s, i)
			e.rewriteOldNames(s, i)
		}
		e.finishRewind(s, i)
	}
}

// start starts PostgreSQL closed, with commits blocked and no upstream.
func (e *engine) start(s *state, i int) {
	n := &s.nodes[i]
	if n.rewindEpoch != 0 && !mutation.RecruitHalfRewound.On() {
		return
	}
	t := *s
	m := &t.nodes[i]
	m.role, m.names, m.waits, m.primaryDir = standby, namesBlock, true, false
	m.replaying = mutation.PositionTooLow.On()
	m.upNode, m.upEpoch = m.restored, m.restoredEpoch
	e.add(&t, step{kind: stepStartStandby, a: uint8(i)})
	epoch := s.store.steadyEpoch
	if s.primaries[epoch] != n.incarnation || n.promise > epoch {
		return
	}
	t = *s
	m = &t.nodes[i]
	m.role, m.waits, m.primaryDir = primary, true, true
	m.upNode, m.upEpoch = 0, 0
	if mutation.OpenAfterCrash.On() {
		t.openToClients(i)
		m.waits = m.names != namesEmpty
	} else if !mutation.SyncNamesNotDurable.On() {
		m.names = namesBlock
	} else {
		m.waits = m.names != namesEmpty
	}
	e.add(&t, step{kind: stepStartPrimary, a: uint8(i)})
}

// detach removes the upstream from the configuration. Terminating the WAL receiver is a separate step.
func (e *engine) detach(s *state, i int) {
	n := &s.nodes[i]
	if n.upNode == 0 || s.store.epoch <= n.upEpoch {
		return
	}
	t := *s
	m := &t.nodes[i]
	if mutation.PromiseKeepsUpstream.On() {
		m.restored, m.restoredEpoch = n.upNode, n.upEpoch
	}
	m.upNode, m.upEpoch, m.seenEpoch = 0, 0, s.store.epoch
	e.add(&t, step{kind: stepDetach, a: uint8(i)})
}

// recordPromise durably promises not to acknowledge WAL to a primary of an older epoch.
func (e *engine) recordPromise(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	detached := n.upNode == 0 && (s.receiver(i) < 0 || mutation.PromiseWithReceiver.On())
	promised := n.promise > c.epoch || n.promise == c.epoch && s.promised.has(n.incarnation)
	if c.phase != recruiting || c.plan.active && !c.plan.released && !mutation.ElectBeforeStop.On() ||
		promised || !detached ||
		n.rewindEpoch != 0 && !mutation.RecruitHalfRewound.On() {
		return
	}
	t := *s
	t.nodes[i].promise, t.nodes[i].seenEpoch = c.epoch, c.epoch
	t.promised |= n.incarnation.set()
	e.add(&t, step{kind: stepPromise, a: uint8(i)})
}

// follow attaches a standby to the primary of the current epoch, or of an older epoch that its agent may
// still consider current.
func (e *engine) follow(s *state, i int) {
	n := &s.nodes[i]
	if n.upNode != 0 || s.receiver(i) >= 0 || n.rewindEpoch != 0 {
		return
	}
	least := max(n.promise, n.seenEpoch)
	if mutation.PromiseIgnored.On() {
		least = 1
	}
	for epoch := max(least, 1); epoch <= s.store.epoch; epoch++ {
		at := s.nodeOf(s.primaries[epoch])
		if at < 0 || at == i {
			continue
		}
		prim := &s.nodes[at]
		divergence, number, ahead := e.divergence(&s.store, n, prim), prim.timeline(prim.flushed), uint8(0)
		if divergence == ha.NotDiverged && s.canFollowEarly(n, at, epoch) {
			ahead = epoch
		} else if prim.role != primary || !s.wasSteady[epoch] && prim.promoted != epoch || prim.seenEpoch > epoch {
			continue
		}
		if mutation.NoHistoryCheck.On() || mutation.StandbySkipsHistoryCheck.On() && n.ruleEpoch == 0 {
			divergence = ha.NotDiverged
		}
		switch divergence {
		case ha.NotDiverged:
			t := *s
			m := &t.nodes[i]
			m.maxTimeline, m.promise, m.pendingEpoch = max(m.maxTimeline, number), max(m.promise, epoch), ahead
			if ahead != 0 {
				m.maxTimeline = number
			}
			m.upNode, m.upEpoch, m.open = uint8(at+1), epoch, true
			m.seenEpoch = max(m.seenEpoch, epoch)
			e.add(&t, step{kind: stepFollow, a: uint8(i), b: uint8(at), c: epoch})
		case ha.Diverged:
			e.rewind(s, i, at, epoch)
		case ha.Incompatible:
			t := *s
			t.discardData(e, i)
			e.add(&t, step{kind: stepDiscardData, a: uint8(i)})
		}
	}
}

// catchUp lets a recruit stream missing WAL from another recruit, under an application_name that is in no
// sync rule. It does not count toward the election until it has promised again.
func (e *engine) catchUp(s *state, i int) {
	recruit := func(at int) bool {
		n := &s.nodes[at]
		return n.role == standby && n.upNode == 0 && s.receiver(at) < 0 && n.rewindEpoch == 0 &&
			s.promised.has(n.incarnation)
	}
	n := &s.nodes[i]
	if s.store.phase != recruiting || s.used[catchUps] >= e.CatchUps || !recruit(i) {
		return
	}
	for from := range e.Nodes {
		source := &s.nodes[from]
		if from == i || !recruit(from) || source.timeline(source.end) > source.maxTimeline || source.end <= n.end ||
			e.divergence(&s.store, n, source) != ha.NotDiverged && !mutation.CatchUpDiverged.On() {
			continue
		}
		t := *s
		t.used[catchUps]++
		m := &t.nodes[i]
		m.maxTimeline, m.pendingEpoch, m.upNode, m.upEpoch = source.timeline(source.flushed), 0, uint8(from+1), 0
		t.promised &^= n.incarnation.set()
		e.add(&t, step{kind: stepCatchUp, a: uint8(i), b: uint8(from)})
	}
}

// canFollowEarly reports whether n may follow the candidate on node at before its promotion: the candidate
// has promised, n is not ahead of it, and it has not been promoted externally since it was chosen.
func (s *state) canFollowEarly(n *node, at int, epoch uint8) bool {
	prim := &s.nodes[at]
	if prim.role != standby || s.store.phase != promoting || epoch != s.store.epoch || prim.promise != epoch ||
		prim.upNode != 0 ||
		s.receiver(at) >= 0 || prim.replaying || prim.timeline(prim.end) > s.store.lastTimeline().parent {
		return false
	}
	return n.end <= prim.end && n.timeline(n.end) == prim.timeline(prim.end)
}

// rewind starts pg_rewind. The WAL is unusable until finishRewind completes it.
func (e *engine) rewind(s *state, i, from int, epoch uint8) {
	if epoch != s.store.epoch {
		return
	}
	t := *s
	m, source := &t.nodes[i], &t.nodes[from]
	t.stop(e, i)
	m.rewindEpoch, m.promise, m.seenEpoch = epoch, max(m.promise, epoch), epoch
	m.apparentEnd = source.timeline(source.flushed)<<4 | source.flushed
	m.truncate(m.commonPrefix(source))
	m.abandoned = min(m.abandoned, m.end)
	e.add(&t, step{kind: stepBeginRewind, a: uint8(i), b: uint8(from)})
}

// finishRewind completes a rewind, or discards the data directory if the source has been deposed.
func (e *engine) finishRewind(s *state, i int) {
	n := &s.nodes[i]
	if n.rewindEpoch == 0 {
		return
	}
	from := s.nodeOf(s.primaries[n.rewindEpoch])
	if from >= 0 && s.nodes[from].role == primary && n.role == down {
		t := *s
		m, source := &t.nodes[i], &t.nodes[from]
		m.copyWAL(source)
		// Use the timeline seen when the rewind began: the source may have been promoted externally since.
		m.maxTimeline, m.abandoned = max(m.maxTimeline, m.apparentEnd>>4), m.end
		m.rewindEpoch, m.apparentEnd, m.primaryDir = 0, 0, false
		e.add(&t, step{kind: stepFinishRewind, a: uint8(i), b: uint8(from)})
	}
	if n.rewindEpoch < s.store.epoch && s.store.phase != recruiting {
		t := *s
		t.discardData(e, i)
		e.add(&t, step{kind: stepDiscardData, a: uint8(i)})
	}
}

// discardData stops node i and removes its data directory.
func (s *state) discardData(e *engine, i int) {
	s.stop(e, i)
	s.nodes[i] = node{incarnation: s.nodes[i].incarnation}
}

// clone creates the data directory of a new incarnation from the primary or one of its standbys.
func (e *engine) clone(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	if n.incarnation == 0 || !n.needsClone && !mutation.IncarnationKept.On() || c.phase != steady {
		return
	}
	for from := range e.Nodes {
		source := &s.nodes[from]
		follows := source.role == standby && source.upEpoch == c.epoch
		if leads := source.role == primary && source.incarnation == c.primary; !follows && !leads {
			continue
		}
		t := *s
		m := &t.nodes[i]
		m.hasData, m.needsClone, m.promise, m.maxTimeline = true, false, c.epoch, source.timeline(source.flushed)
		m.copyWAL(source)
		m.abandoned = m.end
		e.add(&t, step{kind: stepClone, a: uint8(i), b: uint8(from)})
	}
}

// promoteCandidate promotes the chosen standby to the allocated timeline. It stays closed.
func (e *engine) promoteCandidate(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	takesOver := c.plan.active && !c.plan.released // switchover: it already has the old primary's final WAL
	if c.phase != promoting || c.primary != n.incarnation || (n.upNode != 0 || s.receiver(i) >= 0) && !takesOver ||
		n.promise > c.epoch || n.end == maxWAL {
		return
	}
	r := c.lastTimeline()
	number := r.number
	if mutation.TimelineByPostgres.On() {
		number = n.timeline(n.end) + 1
	}
	if own := n.timeline(n.end); (number <= own || own > r.parent) && !mutation.TimelineByPostgres.On() {
		return // promoted externally since it was chosen
	}
	t := *s
	if up := s.receiver(i); up >= 0 {
		t.conn(up, i).receives = false
	}
	m := &t.nodes[i]
	m.promise, m.maxTimeline, m.pendingEpoch, m.upNode, m.upEpoch = c.epoch, max(m.maxTimeline, number), 0, 0, 0
	m.becomePrimary(number)
	m.seenEpoch = c.epoch
	m.promoted, m.promotedAt, m.names, m.waits = c.epoch, m.end, namesBlock, true
	m.open = m.open && mutation.CloseKeepsSessions.On()
	m.rewindEpoch, m.apparentEnd, m.upSincePromotion = 0, 0, true
	e.add(&t, step{kind: stepPromote, a: uint8(i), b: number})
}

// becomePrimary ends recovery by writing the first record of the new timeline.
func (n *node) becomePrimary(timeline uint8) {
	n.append(newRecord(timeline, n.incarnation, false))
	n.role, n.primaryDir, n.release, n.abandoned = primary, true, 0, n.end
}

// stopInstance stops a primary that was deposed, was promoted externally or is being switched over. It also
// stops a lock holder that was started as a standby before its agent learned that it holds the leader lock.
func (e *engine) stopInstance(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	asked := c.phase == recruiting && c.plan.active && c.plan.from == n.incarnation
	replaced := c.primary != n.incarnation && (c.phase != recruiting || c.chosen())
	r := c.timeline(n.timeline(n.end))
	stray := r == nil || r.primary != n.incarnation
	if n.role == standby {
		asked, replaced, stray = c.phase == steady && c.primary == n.incarnation, false, false
	}
	if !asked && !replaced && !stray {
		return
	}
	t := *s
	t.stop(e, i)
	t.nodes[i].seenEpoch = c.epoch
	if asked && n.role == primary && !c.plan.released {
		t.nodes[i].promise, t.shutdownAt = c.epoch, n.end
	}
	e.add(&t, step{kind: stepStop, a: uint8(i)})
}

// followSwitchoverTarget repoints a standby of the old primary to the switchover target before the target is
// promoted. The agent may act on a stale view of the store.
func (e *engine) followSwitchoverTarget(s *state, i int) {
	n := &s.nodes[i]
	if n.upNode == 0 || s.receiver(i) != int(n.upNode-1) {
		return
	}
	for epoch := max(n.promise, n.seenEpoch, n.upEpoch+1); epoch <= s.store.epoch; epoch++ {
		at := s.nodeOf(s.targets[epoch])
		if at < 0 || at == i || s.lastSteadyBefore(epoch) != n.upEpoch || s.nodes[at].role == down ||
			!s.store.acceptsTimeline(n, n.timeline(n.end)) {
			continue
		}
		t := *s
		m := &t.nodes[i]
		m.maxTimeline, m.pendingEpoch, m.promise, m.seenEpoch = n.timeline(n.end), epoch, epoch, epoch
		m.upNode, m.upEpoch = uint8(at+1), epoch
		e.add(&t, step{kind: stepFollowTarget, a: uint8(i), b: uint8(at), c: epoch})
	}
}

// lastSteadyBefore returns the last epoch before the given one that reached the steady phase, or 0.
func (s *state) lastSteadyBefore(epoch uint8) uint8 {
	for epoch--; epoch > 0 && !s.wasSteady[epoch]; epoch-- {
	}
	return epoch
}
