package explore

// livenessViolation describes a violation of invariant I3.
const livenessViolation = "I3: no commit is reachable from this state, even without further faults"

// edge is a protocol transition from a state number to a fingerprint.
type edge struct {
	from uint32
	to   uint64
}

// isExternal reports whether the step is a fault or an operator request. Recovery must not depend on either.
func (d stepKind) isExternal() bool {
	switch d {
	case stepCrash, stepLoseDisk, stepDisconnect, stepExternalPromote,
		stepSwitchover, stepManualFailover, stepLossyFailover:
		return true
	}
	return false
}

// classify records s for the liveness check: as a goal if it can commit, or else as an obligation if two
// epochs and two rule changes remain in the budget to reach a goal.
func (e *engine) classify(s *state, number uint32) {
	if !e.Liveness {
		return
	}
	if e.canCommit(s) {
		e.goals = append(e.goals, number)
	} else if s.store.epoch+2 <= e.Epochs && (e.RuleChanges == 0 || s.used[ruleChanges]+2 <= e.RuleChanges) {
		e.obligations = append(e.obligations, number)
	}
}

// canCommit reports whether a client's commit would be acknowledged.
func (e *engine) canCommit(s *state) bool {
	c := &s.store
	at := s.nodeOf(c.primary)
	if c.phase != steady || at < 0 || c.pending {
		return false
	}
	n := &s.nodes[at]
	if n.role != primary || !n.open || n.confirmEpoch != c.epoch || n.confirmVersion != c.rule.version {
		return false
	}
	syncCount := uint8(0)
	for i := range e.Nodes {
		if k := s.conn(at, i); k.receives && !k.diverged && n.names.counts(k.incarnation, k.epoch) {
			syncCount++
		}
	}
	return n.names == namesEmpty || syncCount >= n.names.acks()
}

// findStuckState returns the shallowest obligation from which no goal is reachable. It computes backward
// reachability from the goals.
func (s *search) findStuckState() (at uint32, stuck bool) {
	from := make([][]uint32, s.seen.len())
	alive := make([]bool, s.seen.len())
	var reached []uint32
	for _, e := range s.engines {
		for _, k := range e.edges {
			to := s.seen.slots[s.seen.slot(k.to)] - 1
			from[to] = append(from[to], k.from)
		}
		for _, goal := range e.goals {
			alive[goal], reached = true, append(reached, goal)
		}
	}
	for len(reached) > 0 {
		to := reached[len(reached)-1]
		reached = reached[:len(reached)-1]
		for _, k := range from[to] {
			if !alive[k] {
				alive[k], reached = true, append(reached, k)
			}
		}
	}
	for _, e := range s.engines {
		for _, due := range e.obligations {
			if !alive[due] && (!stuck || due < at) {
				at, stuck = due, true
			}
		}
	}
	return at, stuck
}
