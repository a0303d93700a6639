package explore

import (
	"github.com/pgctl/pgctl/node/ha/sim/mutation"
)

// electionSteps generates the store transitions that change the primary.
func (e *engine) electionSteps(s *state) {
	c := &s.store
	switch c.phase {
	case steady:
		if c.epoch < e.Epochs {
			e.recruit(s)
			e.switchover(s)
			e.manualFailover(s)
		}
	case recruiting:
		e.planSteps(s)
		e.resume(s)
		e.choose(s)
		e.manualFailover(s)
	case promoting:
		e.completePromotion(s)
		if c.epoch < e.Epochs {
			t := *s
			t.store.lastTimeline().state = timelineFailed
			t.nextEpoch()
			if !t.store.plan.lossy {
				t.store.plan = plan{}
			}
			e.commit(s, &t, step{kind: stepRetryElection})
		}
	}
}

func (s *state) nextEpoch() {
	s.store.epoch++
	s.store.phase, s.store.primary, s.promised, s.shutdownAt = recruiting, 0, 0, 0
}

// recruit starts an election. The model has no time, so the primary may be suspected at any moment, even
// falsely.
func (e *engine) recruit(s *state) {
	others := incarnations(0)
	for i := range e.Nodes {
		if n := &s.nodes[i]; n.hasData && n.incarnation != s.store.primary {
			others |= n.incarnation.set()
		}
	}
	if !e.canElect(&s.store, others) {
		return
	}
	t := *s
	t.nextEpoch()
	t.store.plan = plan{}
	e.commit(s, &t, step{kind: stepRecruit})
}

// canElect reports whether recruits form an election quorum.
func (e *engine) canElect(c *store, recruits incarnations) bool {
	binding := c.electionRule()
	switch {
	case mutation.NextRuleIgnored.On():
		binding = c.rule
	case mutation.SeparateQuorums.On() && c.pending:
		return e.hasQuorum(c.rule, recruits) && e.hasQuorum(c.next, recruits)
	}
	if mutation.QuorumTooSmall.On() && recruits != 0 && binding.acks > 0 {
		return recruits.count() >= (binding.standbys|binding.lost).count()-binding.acks
	}
	return e.hasQuorum(binding, recruits)
}

func (e *engine) switchover(s *state) {
	c := &s.store
	from := s.nodeOf(c.primary)
	// A pending rule does not prevent a switchover: a primary with a full disk needs one in that state.
	if s.used[requests] >= e.Requests || from < 0 {
		return
	}
	for to := range e.Nodes {
		if k := s.conn(from, to); to != from && k.replied && epochMatches(k.epoch, c.epoch) &&
			s.nodes[to].incarnation == k.incarnation {
			t := *s
			t.used[requests]++
			t.nextEpoch()
			t.store.plan = plan{active: true, from: c.primary, to: k.incarnation}
			t.targets[t.store.epoch] = k.incarnation
			e.commit(s, &t, step{kind: stepSwitchover, a: uint8(to)})
		}
	}
}

// planSteps advances a switchover. The target takes over once it has the stopped primary's final WAL. Until
// then, the attempt may be abandoned for a new epoch at any moment.
func (e *engine) planSteps(s *state) {
	c, p := &s.store, s.store.plan
	to := s.nodeOf(p.to)
	// Cancel a lossy failover whose target is gone or that is no longer necessary.
	if p.lossy && (to < 0 || !s.nodes[to].hasData || e.losslessElectionPossible(s)) {
		t := *s
		t.store.plan = plan{}
		e.commit(s, &t, step{kind: stepCancelPlan})
	}
	if !p.active || p.released {
		return
	}
	if to >= 0 && s.nodes[to].hasData && (s.hasFinalWAL(&s.nodes[to]) || mutation.ElectBeforeStop.On()) {
		e.allocateTimeline(s, to, 0)
	}
	if c.epoch == e.Epochs {
		return
	}
	t := *s
	t.nextEpoch()
	t.store.plan = plan{}
	e.commit(s, &t, step{kind: stepCancelPlan})
	t.store.plan = p
	t.store.plan.released = true
	e.commit(s, &t, step{kind: stepShutdownTimeout})
	if s.shutdownAt != 0 {
		t.store.plan.stopped = true
		e.commit(s, &t, step{kind: stepShutdownReported})
	}
}

// hasFinalWAL reports whether the switchover target has flushed all of the old primary's WAL, on the same
// timeline.
func (s *state) hasFinalWAL(to *node) bool {
	from := s.nodeOf(s.store.plan.from)
	return from >= 0 && s.shutdownAt != 0 && to.flushed >= s.shutdownAt &&
		to.timeline(to.end) == s.nodes[from].timeline(s.shutdownAt)
}

// losslessElectionPossible reports whether enough instances have promised to make a lossy failover
// unnecessary.
func (e *engine) losslessElectionPossible(s *state) bool {
	t := *s
	t.store.plan = plan{}
	return e.canElect(&t.store, e.recruitsOf(&t))
}

// resume reinstates the old primary if it is running and no candidate has been chosen since its epoch.
func (e *engine) resume(s *state) {
	c := &s.store
	at := s.nodeOf(c.rule.primary)
	if at < 0 || s.nodes[at].role != primary || c.plan.stopped || c.plan.active && !c.plan.released {
		return
	}
	if c.chosen() && !mutation.ResumeAfterElection.On() {
		return
	}
	old := &s.nodes[at]
	if r := c.timeline(old.timeline(old.end)); r == nil || r.primary != old.incarnation {
		return // promoted externally
	}
	t := *s
	n := &t.store
	reissued := c.rule
	reissued.version = c.activeRule().version + 1
	n.joint, n.next, n.pending = joint(c.electionRule(), c.rule), reissued, true
	if mutation.ResumeClearsJoint.On() {
		n.joint = c.rule
	}
	n.joint.version = reissued.version
	n.phase, n.primary, n.steadyEpoch, n.plan = steady, old.incarnation, c.epoch, plan{}
	t.primaries[c.epoch], t.wasSteady[c.epoch] = old.incarnation, true
	e.commit(s, &t, step{kind: stepResume, a: uint8(at)})
}

// position returns the end of the WAL as the agent reports it.
func (n *node) position() (timeline, end uint8) {
	switch {
	case n.rewindEpoch != 0 && n.apparentEnd != 0:
		return n.apparentEnd >> 4, n.apparentEnd & 15
	case n.replaying && n.end > 1:
		return n.timeline(n.end - 1), n.end - 1
	}
	return n.timeline(n.end), n.end
}

// recruitsOf returns the instances that have promised in this epoch and whose position can be trusted. They
// need not be running, because a promise is durable.
func (e *engine) recruitsOf(s *state) (set incarnations) {
	p := s.store.plan
	for i := range e.Nodes {
		n := &s.nodes[i]
		named := p.lossy && p.to == n.incarnation // the operator overrides the timeline check
		if n.hasData && s.promised.has(n.incarnation) && (named || !e.foreign(&s.store, n)) {
			set |= n.incarnation.set()
		}
	}
	return set
}

// foreign reports whether n is on a timeline that it was not directed to, or whose switch point differs from
// the store's record.
func (e *engine) foreign(c *store, n *node) bool {
	if mutation.ExternalPrimaryRecruited.On() || mutation.TimelineByPostgres.On() {
		return false
	}
	timeline, _ := n.position()
	parent, left := n.parent()
	r := c.timeline(timeline)
	return r == nil || !c.acceptsTimeline(n, timeline) ||
		r.parent != 0 && r.parent != parent && n.rewindEpoch == 0 ||
		r.switchPoint != 0 && r.switchPoint != left && n.rewindEpoch == 0
}

// compareRank returns a negative number, zero or a positive number as a ranks below, equal to or above b.
func (e *engine) compareRank(c *store, a, b *node) int {
	switch {
	case mutation.RankByLSN.On():
		_, p := a.position()
		_, q := b.position()
		return int(p) - int(q)
	case mutation.RankByFailedTimeline.On():
		t, p := a.position()
		u, q := b.position()
		return int(t)<<4 + int(p) - int(u)<<4 - int(q)
	}
	return e.rank(c, a).Compare(e.rank(c, b))
}

// choose elects any recruit that ranks highest within some quorum. An instance may become unreachable after
// promising, so every subset of the recruits is a possible quorum.
func (e *engine) choose(s *state) {
	c := &s.store
	set := e.recruitsOf(s)
	if c.plan.active && !c.plan.released {
		return
	}
	named := c.plan.lossy && set.has(c.plan.to)
	for i := range e.Nodes {
		n := &s.nodes[i]
		if !set.has(n.incarnation) || (named || c.plan.lossy) && n.incarnation != c.plan.to {
			continue
		}
		within := incarnations(0)
		for j := range e.Nodes {
			if o := &s.nodes[j]; set.has(o.incarnation) &&
				(e.compareRank(c, o, n) <= 0 || mutation.ElectBeforeCatchUp.On()) {
				within |= o.incarnation.set()
			}
		}
		if named || e.canElect(c, within) {
			e.allocateTimeline(s, i, within)
		}
	}
}

// allocateTimeline chooses node i and gives it a timeline above all that were allocated or reported. Nodes
// outside set may or may not have reported, so both outcomes are generated.
func (e *engine) allocateTimeline(s *state, i int, set incarnations) {
	highest, all := uint8(0), uint8(0)
	for _, r := range s.store.timelines {
		highest = max(highest, r.number)
	}
	for j := range e.Nodes {
		o := &s.nodes[j]
		if timeline := o.timeline(o.end); set.has(o.incarnation) {
			highest = max(highest, timeline)
		} else if o.hasData {
			all = max(all, timeline)
		}
	}
	e.recordCandidate(s, i, highest+1)
	if all > highest {
		e.recordCandidate(s, i, all+1)
	}
}

func (e *engine) recordCandidate(s *state, i int, number uint8) {
	n := &s.nodes[i]
	timeline, _ := n.position()
	t := *s
	c := &t.store
	if mutation.TimelineByPostgres.On() {
		number = n.timeline(n.end) + 1
		if c.timeline(number) != nil {
			number = c.lastTimeline().number + 1
		}
	}
	if number > 7 || c.timelines[maxTimelines-1].number != 0 {
		return
	}
	if r := c.timeline(timeline); r != nil && r.state != timelineSteady {
		r.parent, r.switchPoint = n.parent()
	}
	for k := range c.timelines {
		if c.timelines[k].number == 0 {
			c.timelines[k] = timelineRecord{number: number, epoch: c.epoch, primary: n.incarnation, parent: timeline}
			break
		}
	}
	c.phase, c.primary = promoting, n.incarnation
	t.primaries[c.epoch] = n.incarnation
	how := stepChoose
	if c.plan.active && !c.plan.released {
		how = stepTakeOver
	}
	e.commit(s, &t, step{kind: how, a: uint8(i)})
}

// completePromotion enters the steady phase. The first rule lists the standbys that have flushed the
// promotion record.
func (e *engine) completePromotion(s *state) {
	c := &s.store
	at := s.nodeOf(c.primary)
	if at < 0 {
		return
	}
	prim, r := &s.nodes[at], c.lastTimeline()
	if prim.role != primary || prim.promoted != c.epoch ||
		prim.timeline(prim.end) != r.number && !mutation.TimelineByPostgres.On() {
		return
	}
	proven := incarnations(0)
	for i := range e.Nodes {
		n, k := &s.nodes[i], s.conn(at, i)
		flushed := k.replied && epochMatches(k.epoch, c.epoch) && k.incarnation == n.incarnation &&
			k.flushed >= prim.promotedAt
		if mutation.SteadyUnverified.On() || mutation.JoinByLSN.On() && n.end >= prim.promotedAt {
			flushed = n.hasData
		}
		if i != at && flushed {
			proven |= n.incarnation.set()
		}
	}
	acks := min(uint8(e.Acks), proven.count())
	if acks < uint8(e.Acks) && e.Strict {
		return
	}
	if acks == 0 {
		proven = 0
	}
	t := *s
	n := &t.store
	n.rule = rule{
		primary: c.primary, standbys: proven, acks: acks,
		version: max(c.rule.version, c.activeRule().version) + 1,
	}
	n.next, n.joint, n.pending, n.plan = rule{}, rule{}, false, plan{}
	n.phase, n.steadyEpoch = steady, c.epoch
	r = n.lastTimeline()
	r.state = timelineSteady
	r.parent, r.switchPoint = prim.parent()
	if mutation.TimelineRecordedLate.On() {
		r.state, n.late = timelineAllocated, true
	}
	t.wasSteady[c.epoch] = true
	if t.used[lossyFailovers] > 0 { // the operator accepted losing what the new primary lacks
		t.dropLostAcks(prim)
	}
	e.commit(s, &t, step{kind: stepSteady, a: uint8(at)})
}

// manualFailover generates operator requests: a failover that waits for a quorum, or, if the old primary is
// known to be down, one that accepts data loss.
func (e *engine) manualFailover(s *state) {
	c := &s.store
	old := s.nodeOf(c.rule.primary)
	if c.plan.active && !c.plan.released && c.epoch == e.Epochs {
		return // would exceed the epoch budget
	}
	for i := -1; i < e.Nodes; i++ {
		to := incarnation(0) // no preferred target
		if i >= 0 {
			to = s.nodes[i].incarnation
		}
		ordered := plan{active: true, from: c.rule.primary, to: to, released: true}
		if s.used[requests] < e.Requests && c.plan != ordered {
			t := *s
			t.used[requests]++
			t.startPlan(ordered)
			e.commit(s, &t, step{kind: stepManualFailover, a: uint8(i)})
		}
		ordered.lossy = true
		if s.used[lossyFailovers] < e.LossyFailovers && c.plan != ordered && i >= 0 &&
			(i == old || old < 0 || s.nodes[old].role != primary) {
			t := *s
			t.used[lossyFailovers]++
			t.startPlan(ordered)
			e.commit(s, &t, step{kind: stepLossyFailover, a: uint8(i)})
		}
	}
}

// startPlan records an operator's request, in a new epoch unless an election is already under way.
func (s *state) startPlan(p plan) {
	if s.store.phase == steady || s.store.plan.active && !s.store.plan.released {
		s.nextEpoch()
	}
	s.store.plan = p
}
