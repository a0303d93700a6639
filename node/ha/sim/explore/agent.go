package explore

import (
	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/ha"
)

// agentSteps are what agents do with their instances. An agent's picture of the store may be old; where
// that matters, a step asks only what the agent noted durably, and whom the store ever let lead.
func (e *engine) agentSteps(s *state) {
	for i := range e.Nodes {
		n := &s.nodes[i]
		if !n.data {
			e.copyData(s, i)
			continue
		}
		switch n.run {
		case down:
			e.start(s, i)
		case standby:
			e.detach(s, i)
			e.turn(s, i)
			e.stopOld(s, i)
			e.promiseTo(s, i)
			e.follow(s, i)
			e.catchUp(s, i)
			e.promoteTo(s, i)
		case primary:
			e.stopOld(s, i)
			e.letIn(s, i)
			e.writeOlder(s, i)
		}
		e.unfinished(s, i)
	}
}

// start: closed, with names that nobody fulfils, and without upstream.
func (e *engine) start(s *state, i int) {
	n := &s.nodes[i]
	if n.rewinding != 0 && !planted.RecruitHalfRewound.On() {
		return
	}
	t := *s
	m := &t.nodes[i]
	m.run, m.names, m.waits, m.leads = standby, namesNobody, true, false
	m.unsure = planted.PositionTooLow.On()
	m.upNode, m.upEpoch = m.restored, m.restoredEpoch
	e.add(&t, step{do: starts, a: uint8(i)})
	epoch := s.store.steadyEpoch
	if s.leaders[epoch] != n.incarnation || n.promise > epoch {
		return
	}
	t = *s
	m = &t.nodes[i]
	m.run, m.waits, m.leads = primary, true, true
	m.upNode, m.upEpoch = 0, 0
	if planted.CrashedOpens.On() {
		t.openTo(i)
		m.waits = m.names != namesEmpty
	} else if !planted.NamesNotDurable.On() {
		m.names = namesNobody
	} else {
		m.waits = m.names != namesEmpty
	}
	e.add(&t, step{do: startsAsLeader, a: uint8(i)})
}

// detach takes the upstream out of the settings; the receiver is ended after that.
func (e *engine) detach(s *state, i int) {
	n := &s.nodes[i]
	if n.upNode == 0 || s.store.epoch <= n.upEpoch {
		return
	}
	t := *s
	m := &t.nodes[i]
	if planted.PromiseUndone.On() {
		m.restored, m.restoredEpoch = n.upNode, n.upEpoch
	}
	m.upNode, m.upEpoch, m.seen = 0, 0, s.store.epoch
	e.add(&t, step{do: detaches, a: uint8(i)})
}

// promiseTo notes durably that no older epoch is acknowledged.
func (e *engine) promiseTo(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	alone := n.upNode == 0 && (s.receiver(i) < 0 || planted.PromiseWithReceiver.On())
	given := n.promise > c.epoch || n.promise == c.epoch && s.heard.has(n.incarnation)
	if c.phase != recruiting || c.plan.on && !c.plan.released && !planted.ChosenBeforeStop.On() || given || !alone ||
		n.rewinding != 0 && !planted.RecruitHalfRewound.On() {
		return
	}
	t := *s
	t.nodes[i].promise, t.nodes[i].seen = c.epoch, c.epoch
	t.heard |= n.incarnation.set()
	e.add(&t, step{do: promises, a: uint8(i)})
}

// follow streams from whom the store let lead, in the present epoch or in an older one that nobody has
// told this agent to be over.
func (e *engine) follow(s *state, i int) {
	n := &s.nodes[i]
	if n.upNode != 0 || s.receiver(i) >= 0 || n.rewinding != 0 {
		return
	}
	least := max(n.promise, n.seen)
	if planted.PromiseFollowsOlder.On() {
		least = 1
	}
	for epoch := max(least, 1); epoch <= s.store.epoch; epoch++ {
		at := s.nodeOf(s.leaders[epoch])
		if at < 0 || at == i {
			continue
		}
		leader := &s.nodes[at]
		fit, number, ahead := e.compare(&s.store, n, leader), leader.timeline(leader.flushed), uint8(0)
		if fit == ha.Fits && s.settled(n, at, epoch) {
			ahead = epoch
		} else if leader.run != primary || !s.ruled[epoch] && leader.promoted != epoch || leader.seen > epoch {
			continue
		}
		if planted.HistoriesOfNobody.On() || planted.HistoriesOfFormerLeaders.On() && n.ruleEpoch == 0 {
			fit = ha.Fits
		}
		switch fit {
		case ha.Fits:
			t := *s
			m := &t.nodes[i]
			m.mark, m.promise, m.ahead = max(m.mark, number), max(m.promise, epoch), ahead
			if ahead != 0 {
				m.mark = number
			}
			m.upNode, m.upEpoch, m.open = uint8(at+1), epoch, true
			m.seen = max(m.seen, epoch)
			e.add(&t, step{do: follows, a: uint8(i), b: uint8(at), c: epoch})
		case ha.Diverged:
			e.rewind(s, i, at, epoch)
		case ha.Beyond:
			t := *s
			t.ruin(e, i)
			e.add(&t, step{do: givenUp, a: uint8(i)})
		}
	}
}

// catchUp: a recruit streams what it lacks from another one, under a name that is in no rule. Until it has pledged again
// nothing counts on it.
func (e *engine) catchUp(s *state, i int) {
	recruit := func(at int) bool {
		n := &s.nodes[at]
		return n.run == standby && n.upNode == 0 && s.receiver(at) < 0 && n.rewinding == 0 && s.heard.has(n.incarnation)
	}
	n := &s.nodes[i]
	if s.store.phase != recruiting || s.used[fetches] >= e.Fetches || !recruit(i) {
		return
	}
	for from := range e.Nodes {
		source := &s.nodes[from]
		if from == i || !recruit(from) || source.timeline(source.end) > source.mark || source.end <= n.end || e.compare(&s.store, n, source) != ha.Fits && !planted.CatchUpUncompared.On() {
			continue
		}
		t := *s
		t.used[fetches]++
		m := &t.nodes[i]
		m.mark, m.ahead, m.upNode, m.upEpoch = source.timeline(source.flushed), 0, uint8(from+1), 0
		t.heard &^= n.incarnation.set()
		e.add(&t, step{do: catchesUp, a: uint8(i), b: uint8(from)})
	}
}

// settled says whether whoever was chosen can be followed before it is promoted: it has pledged, the other has no more, and
// nobody has promoted it by hand since it was chosen.
func (s *state) settled(n *node, at int, epoch uint8) bool {
	leader := &s.nodes[at]
	if leader.run != standby || s.store.phase != promoting || epoch != s.store.epoch || leader.promise != epoch || leader.upNode != 0 ||
		s.receiver(at) >= 0 || leader.unsure || leader.timeline(leader.end) > s.store.last().parent {
		return false
	}
	return n.end <= leader.end && n.timeline(n.end) == leader.timeline(leader.end)
}

// rewind ruins the log before it makes it a point of the source's.
func (e *engine) rewind(s *state, i, from int, epoch uint8) {
	if epoch != s.store.epoch {
		return
	}
	t := *s
	m, source := &t.nodes[i], &t.nodes[from]
	t.stop(e, i)
	m.rewinding, m.promise, m.seen = epoch, max(m.promise, epoch), epoch
	m.claim = source.timeline(source.flushed)<<4 | source.flushed
	m.cut(m.common(source))
	m.closed = min(m.closed, m.end)
	e.add(&t, step{do: rewinds, a: uint8(i), b: uint8(from)})
}

// unfinished ends a rewind, or gives the directory up when its source was deposed.
func (e *engine) unfinished(s *state, i int) {
	n := &s.nodes[i]
	if n.rewinding == 0 {
		return
	}
	from := s.nodeOf(s.leaders[n.rewinding])
	if from >= 0 && s.nodes[from].run == primary && n.run == down {
		t := *s
		m, source := &t.nodes[i], &t.nodes[from]
		m.copyOf(source)
		m.mark, m.closed = max(m.mark, m.claim>>4), m.end // the source may have been promoted by hand since it was asked
		m.rewinding, m.claim, m.leads = 0, 0, false
		e.add(&t, step{do: rewound, a: uint8(i), b: uint8(from)})
	}
	if n.rewinding < s.store.epoch && s.store.phase != recruiting {
		t := *s
		t.ruin(e, i)
		e.add(&t, step{do: givenUp, a: uint8(i)})
	}
}

// ruin: the directory cannot go on.
func (s *state) ruin(e *engine, i int) {
	s.stop(e, i)
	s.nodes[i] = node{incarnation: s.nodes[i].incarnation}
}

// copyData makes the directory of a new life from the leader's, or from that of a standby that follows it.
func (e *engine) copyData(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	if n.incarnation == 0 || !n.unmade && !planted.IncarnationKept.On() || c.phase != steady {
		return
	}
	for from := range e.Nodes {
		source := &s.nodes[from]
		follows := source.run == standby && source.upEpoch == c.epoch
		if leads := source.run == primary && source.incarnation == c.leader; !follows && !leads {
			continue
		}
		t := *s
		m := &t.nodes[i]
		m.data, m.unmade, m.promise, m.mark = true, false, c.epoch, source.timeline(source.flushed)
		m.copyOf(source)
		m.closed = m.end
		e.add(&t, step{do: copies, a: uint8(i), b: uint8(from)})
	}
}

// promoteTo promotes, closed, to the timeline that was given out.
func (e *engine) promoteTo(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	takesOver := c.plan.on && !c.plan.released // it has all that it can get
	if c.phase != promoting || c.leader != n.incarnation || (n.upNode != 0 || s.receiver(i) >= 0) && !takesOver || n.promise > c.epoch || n.end == maxLog {
		return
	}
	r := c.last()
	number := r.number
	if planted.TimelineByPostgres.On() {
		number = n.timeline(n.end) + 1
	}
	if own := n.timeline(n.end); (number <= own || own > r.parent) && !planted.TimelineByPostgres.On() {
		return // somebody promoted it by hand since it was chosen
	}
	t := *s
	if up := s.receiver(i); up >= 0 {
		t.conn(up, i).receives = false
	}
	m := &t.nodes[i]
	m.promise, m.mark, m.ahead, m.upNode, m.upEpoch = c.epoch, max(m.mark, number), 0, 0, 0
	m.becomePrimary(number)
	m.seen = c.epoch
	m.promoted, m.promotedAt, m.names, m.waits = c.epoch, m.end, namesNobody, true
	m.open = m.open && planted.OlderSessionsLeft.On()
	m.rewinding, m.claim, m.unbroken = 0, 0, true
	e.add(&t, step{do: promotes, a: uint8(i), b: number})
}

// becomePrimary ends recovery with a record on the timeline.
func (n *node) becomePrimary(timeline uint8) {
	n.append(newRecord(timeline, n.incarnation, false))
	n.run, n.leads, n.release, n.closed = primary, true, 0, n.end
}

// stopOld stops a primary that somebody else leads instead of, or that is to stop in order; and a leader that
// runs as a standby, because it was started before it heard that it leads.
func (e *engine) stopOld(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	asked := c.phase == recruiting && c.plan.on && c.plan.from == n.incarnation
	replaced := c.leader != n.incarnation && (c.phase != recruiting || c.chosen())
	r := c.line(n.timeline(n.end))
	stray := r == nil || r.leader != n.incarnation
	if n.run == standby {
		asked, replaced, stray = c.phase == steady && c.leader == n.incarnation, false, false
	}
	if !asked && !replaced && !stray {
		return
	}
	t := *s
	t.stop(e, i)
	t.nodes[i].seen = c.epoch
	if asked && n.run == primary && !c.plan.released {
		t.nodes[i].promise, t.halted = c.epoch, n.end
	}
	e.add(&t, step{do: stops, a: uint8(i)})
}

// turn is what others do before the next leader of a switchover leads: they follow it already. They have followed the
// same leader until now. The picture that they go by may be old.
func (e *engine) turn(s *state, i int) {
	n := &s.nodes[i]
	if n.upNode == 0 || s.receiver(i) != int(n.upNode-1) {
		return
	}
	for epoch := max(n.promise, n.seen, n.upEpoch+1); epoch <= s.store.epoch; epoch++ {
		at := s.nodeOf(s.heirs[epoch])
		if at < 0 || at == i || s.ruledBefore(epoch) != n.upEpoch || s.nodes[at].run == down || !s.store.ordered(n, n.timeline(n.end)) {
			continue
		}
		t := *s
		m := &t.nodes[i]
		m.mark, m.ahead, m.promise, m.seen = n.timeline(n.end), epoch, epoch, epoch
		m.upNode, m.upEpoch = uint8(at+1), epoch
		e.add(&t, step{do: turns, a: uint8(i), b: uint8(at), c: epoch})
	}
}

// ruledBefore is the last epoch before another one that had a steady leader.
func (s *state) ruledBefore(epoch uint8) uint8 {
	for epoch--; epoch > 0 && !s.ruled[epoch]; epoch-- {
	}
	return epoch
}
