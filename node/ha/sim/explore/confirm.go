package explore

import "github.com/pgctl/pgctl/node/ha/sim/mutation"

// confirmSteps generates steps 2 to 4 of a sync rule change (see docs/internals/protocol.md), including the extra steps
// for switching between asynchronous and synchronous commit. The rule is read once, so the store may change
// meanwhile.
func (e *engine) confirmSteps(s *state, i int) {
	e.confirmActiveRule(s, i)
	n := &s.nodes[i]
	switch n.op {
	case begun:
		e.writeNames(s, i)
	case waiting:
		if n.waits { // the agent sees its own test commit waiting
			t := *s
			t.nodes[i].applyNames()
			e.add(&t, step{kind: stepWriteNames, a: uint8(i)})
		}
	case written:
		if n.opNames != namesEmpty || !n.waits { // for empty names, the test commit must have been released
			t := *s
			t.probe(e, i)
			e.add(&t, step{kind: stepProbe, a: uint8(i)})
		}
	case probed:
		e.verifyProbe(s, i)
	}
}

// rewriteOldNames restores the previous synchronous_standby_names. It is enabled only by a mutation.
func (e *engine) rewriteOldNames(s *state, i int) {
	n := &s.nodes[i]
	if mutation.OlderRuleApplied.On() && n.oldNames != 0 && n.op == idle && n.oldNames != n.names {
		t := *s
		t.nodes[i].names, t.nodes[i].oldNames = n.oldNames, 0
		e.add(&t, step{kind: stepWriteNames, a: uint8(i)})
	}
}

// confirmActiveRule begins confirming the active rule unless that is already in progress or done.
func (e *engine) confirmActiveRule(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	epoch, r := c.steadyEpoch, c.activeRule()
	if mutation.OpenBeforeSteady.On() && c.phase == promoting && c.primary == n.incarnation && n.promoted == c.epoch {
		epoch = c.epoch
		r = rule{primary: n.incarnation, acks: uint8(e.Acks), version: r.version + 1}
		for k := range e.Nodes {
			if s.conn(i, k).epoch == epoch {
				r.standbys |= s.nodes[k].incarnation.set()
			}
		}
		r.acks = min(r.acks, r.standbys.count())
	} else if s.primaries[epoch] != n.incarnation {
		return
	}
	if n.promise > epoch {
		return
	}
	started := n.opEpoch == epoch && n.opVersion == r.version && n.op != idle ||
		n.confirmEpoch == epoch && n.confirmVersion == r.version
	if !started {
		e.beginConfirmation(s, i, epoch, r)
	}
	if mutation.ShrinkBeforeCommit.On() && s.used[ruleChanges] < e.RuleChanges {
		for m := r.standbys; m != 0; m = (m - 1) & r.standbys {
			if to := e.nextRuleStep(r, r.standbys&^m); to.standbys != r.standbys {
				to.version = r.version
				t := *s
				t.used[ruleChanges]++
				e.beginConfirmation(&t, i, epoch, to)
			}
		}
	}
}

// beginConfirmation starts confirming r and abandons any confirmation in progress.
func (e *engine) beginConfirmation(s *state, i int, epoch uint8, r rule) {
	n := &s.nodes[i]
	to := namesEmpty
	switch {
	case r.acks > r.standbys.count():
		to = namesBlock // too few standbys remain after a loss
	case r.acks > 0:
		acks := r.acks
		if mutation.SteadyWithFewerAcks.On() {
			acks--
		}
		if acks > 0 {
			to = namesOf(epoch, acks, r.standbys)
		}
	}
	if epoch < n.ruleEpoch || epoch == n.ruleEpoch && r.version < n.ruleVersion {
		return // never go back to an older rule
	}
	t := *s
	m := &t.nodes[i]
	m.resetConfirmation()
	m.op, m.opNames, m.opEpoch, m.opVersion, m.opJoint = begun, to, epoch, r.version, r.standbys
	if s.store.pending {
		m.opJoint |= s.store.joint.standbys
	} else {
		m.opJoint |= s.store.rule.standbys
	}
	e.add(&t, step{kind: stepBeginConfirm, a: uint8(i), b: r.version})
}

// writeNames sets synchronous_standby_names for the rule. If commits do not wait yet, it blocks them first.
func (e *engine) writeNames(s *state, i int) {
	n := &s.nodes[i]
	t := *s
	m := &t.nodes[i]
	if !n.waits && n.opNames != namesEmpty && !mutation.NoCheckpointerWait.On() {
		m.names, m.op = namesBlock, waiting
		e.add(&t, step{kind: stepBlockCommits, a: uint8(i)})
		return
	}
	m.applyNames()
	e.add(&t, step{kind: stepWriteNames, a: uint8(i)})
}

// applyNames durably writes the names being confirmed. New sessions see them at once.
func (n *node) applyNames() {
	if mutation.OlderRuleApplied.On() || mutation.SyncNamesNotDurable.On() {
		n.oldNames = n.names
	}
	n.ruleEpoch, n.ruleVersion, n.names, n.op = n.opEpoch, n.opVersion, n.opNames, written
}

// probe flushes a probe record and marks the existing WAL senders, which may still use older names.
func (s *state) probe(e *engine, i int) {
	n := &s.nodes[i]
	n.op, n.opProbe = probed, n.end
	for k := range e.Nodes {
		c := s.conn(i, k)
		c.predatesProbe, c.ackedProbe = c.incarnation != 0, false
	}
}

// verifyProbe completes the confirmation once no WAL sender can be using the old names and enough standbys
// have flushed the probe.
func (e *engine) verifyProbe(s *state, i int) {
	n := &s.nodes[i]
	flushed, stale := uint8(0), false
	for k := range e.Nodes {
		c := s.conn(i, k)
		if c.incarnation == 0 {
			continue
		}
		wanted := n.opNames.counts(c.incarnation, n.opEpoch) &&
			(epochMatches(c.epoch, n.opEpoch) || mutation.JoinByLSN.On())
		if n.opJoint.has(c.incarnation) && c.predatesProbe &&
			(c.names.counts(c.incarnation, c.epoch) != wanted || c.replied && !c.ackedProbe) {
			stale = true
			if c.receives && e.TerminateSenders { // the agent does this after one second
				t := *s
				*t.conn(i, k) = conn{}
				e.add(&t, step{kind: stepTerminateSender, a: uint8(i), b: uint8(k)})
			}
			continue
		}
		if wanted && c.replied && c.flushed >= n.opProbe {
			flushed++
		}
	}
	need := uint8(0)
	if n.opNames != namesEmpty {
		need = n.opNames.acks()
	}
	switch {
	case mutation.ConfirmWithoutProbe.On():
	case mutation.ConfirmIgnoresSenders.On():
		if n.opNames != namesEmpty && n.release < n.opProbe {
			return
		}
	case stale || flushed < need:
		return
	}
	t := *s
	m := &t.nodes[i]
	m.confirmEpoch, m.confirmVersion = n.opEpoch, n.opVersion
	m.resetConfirmation()
	for k := range e.Nodes {
		c := t.conn(i, k)
		c.predatesProbe, c.ackedProbe = false, false
	}
	e.add(&t, step{kind: stepVerifyRule, a: uint8(i), b: n.opVersion})
}

// openPrimary opens a primary that has confirmed its rule since PostgreSQL started. If the rule requires no
// acknowledgements, the store must also confirm that the instance is still the primary.
func (e *engine) openPrimary(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	early := mutation.OpenBeforeSteady.On() && n.promoted == c.epoch && n.op == written
	if !n.open {
		e.openAfterPromotion(s, i)
	}
	if n.open || n.confirmEpoch == 0 && !early {
		return
	}
	current := c.phase == steady && c.epoch == n.confirmEpoch && c.primary == n.incarnation
	if n.names == namesEmpty && !current && !early && !mutation.OpenWithoutEpochCheck.On() {
		return
	}
	t := *s
	t.openToClients(i)
	e.add(&t, step{kind: stepOpen, a: uint8(i)})
}

// openAfterPromotion opens a new primary in the same step that writes its first rule. No probe is needed,
// because commits have been blocked since the promotion.
func (e *engine) openAfterPromotion(s *state, i int) {
	n, c := &s.nodes[i], &s.store
	if !n.upSincePromotion || n.promoted != c.steadyEpoch || c.rule.primary != n.incarnation ||
		n.ruleEpoch >= n.promoted || n.promise > n.promoted ||
		c.pending || c.rule.acks == 0 || c.rule.lost != 0 {
		return
	}
	t := *s
	m := &t.nodes[i]
	m.resetConfirmation()
	m.ruleEpoch, m.ruleVersion, m.names = n.promoted, c.rule.version, namesOf(n.promoted, c.rule.acks, c.rule.standbys)
	m.confirmEpoch, m.confirmVersion = m.ruleEpoch, m.ruleVersion
	t.openToClients(i)
	e.add(&t, step{kind: stepOpenPromoted, a: uint8(i)})
}
