package explore

import "slices"

// violationKind identifies a violated safety invariant.
type violationKind uint8

const (
	noViolation violationKind = iota
	splitBrain
	rejectedTransition
	lostCommit
	walMismatch
)

var violationTexts = [...]string{
	splitBrain:         "I2: two incarnations acknowledged commits in the same epoch",
	rejectedTransition: "the store rejected a transition: ",
	lostCommit:         "I1: an acknowledged or visible commit is missing from the steady primary's WAL",
	walMismatch:        "two instances share a WAL record but not the WAL before it",
}

// acknowledge reports success to the clients that wait on node i for commits up to upTo.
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

// openToClients opens node i. Clients can then read every commit in its WAL (P9), so all count as
// acknowledged.
func (s *state) openToClients(i int) {
	n := &s.nodes[i]
	n.open = true
	for at := uint8(1); at <= n.end; at++ {
		if r := n.wal[at-1]; r.client() {
			s.recordAck(acked{r, at})
		}
	}
}

// recordAck inserts a into the sorted list of acknowledged commits and reports whether it was new.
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

// dropLostAcks forgets the commits that prim lacks, after an operator has accepted their loss.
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

// checkInvariants returns the safety invariant that s violates, if any.
func (e *engine) checkInvariants(s *state) violationKind {
	if s.violation != noViolation {
		return s.violation
	}
	for i := range e.Nodes {
		for k := range i {
			a, b := &s.nodes[i], &s.nodes[k]
			if !s.store.acceptsTimeline(a, a.timeline(a.end)) || !s.store.acceptsTimeline(b, b.timeline(b.end)) {
				continue // the agent knows that this timeline is foreign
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
