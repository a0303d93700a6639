package explore

import "slices"

// violationKind is a violation that was seen in a step.
type violationKind uint8

// What can be wrong. Only the first is no violation.
const (
	noViolation violationKind = iota
	splitBrain
	rejectedTransition
	lostCommit
	walMismatch
)

var violationTexts = [...]string{
	splitBrain:         "I2: two lives acknowledge commits of one epoch",
	rejectedTransition: "the store refuses a step: ",
	lostCommit:         "I1: a commit that was acknowledged, or seen, is not in the steady leader's log",
	walMismatch:        "two logs share a record, and not what precedes it",
}

// acknowledge tells clients whose sessions wait up to a position.
func (s *state) acknowledge(i int, upTo uint8) {
	n := &s.nodes[i]
	for at := n.abandoned + 1; at <= min(upTo, n.end); at++ {
		if r := n.wal[at-1]; r.client() && s.recordAck(acked{r, at}) {
			switch by := &s.ackedBy[n.ruleEpoch]; *by {
			case 0, n.incarnation:
				*by = n.incarnation
			default:
				s.violation = splitBrain
			}
		}
	}
}

// openToClients lets clients in: they see whatever the log holds (P9), so it is as good as acknowledged.
func (s *state) openToClients(i int) {
	n := &s.nodes[i]
	n.open = true
	for at := uint8(1); at <= n.end; at++ {
		if r := n.wal[at-1]; r.client() {
			s.recordAck(acked{r, at})
		}
	}
}

// recordAck remembers a commit, once; the list is sorted.
func (s *state) recordAck(a acked) bool {
	if slices.Contains(s.acked[:], a) {
		return false
	}
	for i := range s.acked {
		if at := s.acked[i]; at.at == 0 || a.at < at.at || a.at == at.at && a.record < at.record {
			s.acked[i], a = a, at
		}
	}
	return true
}

// dropLostAcks leaves only what a leader has, after an operator accepted that the rest is lost.
func (s *state) dropLostAcks(prim *node) {
	var kept [maxAcked]acked
	k := 0
	for _, a := range s.acked {
		if a.at != 0 && prim.has(a) {
			kept[k], k = a, k+1
		}
	}
	s.acked = kept
}

// checkInvariants is what is wrong in a state.
func (e *engine) checkInvariants(s *state) violationKind {
	if s.violation != noViolation {
		return s.violation
	}
	for i := range e.Nodes {
		for k := range i {
			a, b := &s.nodes[i], &s.nodes[k]
			if !s.store.acceptsTimeline(a, a.timeline(a.end)) || !s.store.acceptsTimeline(b, b.timeline(b.end)) {
				continue // foreign, and known to be
			}
			for at := a.commonPrefix(b); at < min(a.end, b.end); at++ {
				if a.wal[at] == b.wal[at] {
					return walMismatch
				}
			}
		}
	}
	if at := s.nodeOf(s.store.primary); s.store.phase == steady && at >= 0 && s.nodes[at].hasData {
		for _, a := range s.acked {
			if a.at != 0 && !s.nodes[at].has(a) {
				return lostCommit
			}
		}
	}
	return noViolation
}
