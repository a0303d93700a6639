package explore

// livenessViolation is the violation of I3.
const livenessViolation = "I3: from here no commit is possible any more, although nothing goes wrong from now on"

// edge is a step that is no fault, from the state of a number to one of an identity.
type edge struct {
	from uint32
	to   uint64
}

// isExternal says whether a step is something going wrong, or an operator's doing: neither may be needed for the
// cluster to come back.
func (d stepKind) isExternal() bool {
	switch d {
	case stepCrash, stepLoseDisk, stepDisconnect, stepExternalPromote, stepSwitchover, stepManualFailover, stepLossyFailover:
		return true
	}
	return false
}

// classify notes what a state of a lively world is: one in which a commit is possible, or one from which that has
// to be reached. Two more epochs and two more changes of the rule are left to get there.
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

// canCommit says whether a client's commit would be acknowledged.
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

// findStuckState finds the nearest state from which no commit can be reached, by walking all steps backwards from
// where one is possible.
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
