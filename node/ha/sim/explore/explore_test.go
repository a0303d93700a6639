package explore

import (
	"hash/maphash"
	"strings"
	"testing"
)

// TestSmallConfigs searches them completely.
func TestSmallConfigs(t *testing.T) {
	for _, c := range SmallConfigs() {
		r := Search(c)
		t.Log(r)
		if r.Violation != "" || !r.Complete {
			t.Errorf("%s\n%s", r, strings.Join(r.Trace, "\n"))
		}
	}
}

// TestFindWithoutMutation: where bugs are looked for, nothing is found without one.
func TestFindWithoutMutation(t *testing.T) {
	violation, states, trace := Find(20_000)
	if trace != nil || states < 200_000 {
		t.Errorf("after %d states: %s\n%s", states, violation, strings.Join(trace, "\n"))
	}
}

// TestSearchIsDeterministic: the same world gives the same states in the same number of steps.
func TestSearchIsDeterministic(t *testing.T) {
	c := SmallConfigs()[0]
	c.MaxDepth = 14
	first, second := Search(c), Search(c)
	if first.States != second.States || first.Depth != second.Depth || first.Bound != "14 steps" {
		t.Errorf("%s\n%s", first, second)
	}
	c.MaxDepth, c.MaxStates = 0, 1000
	if r := Search(c); r.Complete || r.Bound != "1000 states" || r.States < 1000 {
		t.Error(r)
	}
}

// TestSymmetryReduction: states that differ in nothing else are one.
func TestSymmetryReduction(t *testing.T) {
	c := Config{Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, Crashes: 1, DiskLosses: 1, RuleChanges: 1}
	e := newEngine(c, maphash.MakeSeed())
	level := []state{e.initialState()}
	different := map[uint64]bool{}
	for range 6 {
		var next []state
		for i := range level {
			s := level[i]
			id := e.fingerprint(&s)
			different[id] = true
			for k := range e.permutations {
				var other state
				e.permutations[k].apply(&s, &other, c.Nodes)
				if got := e.fingerprint(&other); got != id {
					t.Fatalf("%+v\nis not the same as\n%+v", s, other)
				}
			}
			for k, found := range e.successors(&s) {
				if k%3 == i%3 {
					next = append(next, found.state)
				}
			}
		}
		level = next
	}
	if len(different) < 100 {
		t.Errorf("only %d states were different", len(different))
	}
}

// TestCheckInvariants: each kind of violation is seen.
func TestCheckInvariants(t *testing.T) {
	e := newEngine(Config{Nodes: 2, Acks: 1, SyncStandbys: 1}, maphash.MakeSeed())
	s := e.initialState()
	if got := e.checkInvariants(&s); got != noViolation {
		t.Error(violationTexts[got])
	}
	lost := s
	lost.recordAck(acked{newRecord(1, 1, true), 2})
	if got := e.checkInvariants(&lost); got != lostCommit {
		t.Error("a commit that the leader lacks: ", got)
	}
	mixture := s
	for i, by := range []incarnation{1, 2} {
		mixture.nodes[i].maxTimeline = 2
		mixture.nodes[i].append(newRecord(2, by, false))
		mixture.nodes[i].append(newRecord(2, 1, false))
	}
	if got := e.checkInvariants(&mixture); got != walMismatch {
		t.Error("two histories of one number: ", got)
	}
	both := s
	both.nodes[0].append(newRecord(1, 1, true))
	both.acknowledge(0, 2)
	both.nodes[1].ruleEpoch = 1
	both.nodes[1].append(newRecord(2, 2, true))
	both.acknowledge(1, 2)
	if got := e.checkInvariants(&both); got != splitBrain {
		t.Error("two acknowledge in one epoch: ", got)
	}
}

// TestLivenessViolation: a leader that alone had everything loses its disk, and nobody else may lead. Without an
// operator that is for ever, and the nearest history is that one step.
func TestLivenessViolation(t *testing.T) {
	r := Search(Config{Name: "alone", Nodes: 2, Acks: 1, Coarse: true, Liveness: true, Epochs: 3, DiskLosses: 1})
	if r.Violation != livenessViolation || len(r.Trace) != 1 || r.Trace[0] != "a: its disk is lost" {
		t.Errorf("%s\n%s", r, strings.Join(r.Trace, "\n"))
	}
}

// TestRejectedTransition: what the store does not let pass is a violation, and says why.
func TestRejectedTransition(t *testing.T) {
	e := newEngine(Config{Nodes: 2, Acks: 1, SyncStandbys: 1}, maphash.MakeSeed())
	s := e.initialState()
	invalid := s
	invalid.store.rule.acks = 3
	e.commit(&s, &invalid, step{kind: stepConfirmRule})
	if e.out[0].state.violation != rejectedTransition || !strings.Contains(e.rejection(), "3 acknowledgements of 1 standbys") {
		t.Errorf("%v %q", e.out[0].state.violation, e.rejection())
	}
}
