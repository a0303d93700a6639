package explore

import (
	"hash/maphash"
	"strings"
	"testing"
)

func TestSmallConfigs(t *testing.T) {
	if testing.Short() {
		t.Skip("a long search; make check runs it")
	}

	for _, c := range SmallConfigs() {
		r := Search(c)
		t.Log(r)
		if r.Violation != "" || !r.Complete {
			t.Errorf("%s\n%s", r, strings.Join(r.Trace, "\n"))
		}
	}
}

func TestFindWithoutMutation(t *testing.T) {
	violation, states, trace := Find(20_000)
	if trace != nil || states < 200_000 {
		t.Errorf("after %d states: %s\n%s", states, violation, strings.Join(trace, "\n"))
	}
}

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

// States that differ only in node numbering must have the same fingerprint.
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
					t.Fatalf("fingerprints differ:\n%+v\n%+v", s, other)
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
		t.Errorf("got %d distinct states, want at least 100", len(different))
	}
}

func TestCheckInvariants(t *testing.T) {
	e := newEngine(Config{Nodes: 2, Acks: 1, SyncStandbys: 1}, maphash.MakeSeed())
	s := e.initialState()
	if got := e.checkInvariants(&s); got != noViolation {
		t.Error(violationTexts[got])
	}
	lost := s
	lost.recordAck(acked{newRecord(1, 1, true), 2})
	if got := e.checkInvariants(&lost); got != lostCommit {
		t.Error("commit missing on the primary: got ", got)
	}
	mixture := s
	for i, by := range []incarnation{1, 2} {
		mixture.nodes[i].maxTimeline = 2
		mixture.nodes[i].append(newRecord(2, by, false))
		mixture.nodes[i].append(newRecord(2, 1, false))
	}
	if got := e.checkInvariants(&mixture); got != walMismatch {
		t.Error("two histories for one timeline: got ", got)
	}
	both := s
	both.nodes[0].append(newRecord(1, 1, true))
	both.acknowledge(0, 2)
	both.nodes[1].ruleEpoch = 1
	both.nodes[1].append(newRecord(2, 2, true))
	both.acknowledge(1, 2)
	if got := e.checkInvariants(&both); got != splitBrain {
		t.Error("two primaries acknowledge in one epoch: got ", got)
	}
}

// If a primary without synchronous standbys loses its disk, only an operator can recover the cluster. The
// shortest counterexample is that single step.
func TestLivenessViolation(t *testing.T) {
	r := Search(Config{Name: "alone", Nodes: 2, Acks: 1, Coarse: true, Liveness: true, Epochs: 3, DiskLosses: 1})
	if r.Violation != livenessViolation || len(r.Trace) != 1 || r.Trace[0] != "a: disk lost" {
		t.Errorf("%s\n%s", r, strings.Join(r.Trace, "\n"))
	}
}

func TestRejectedTransition(t *testing.T) {
	e := newEngine(Config{Nodes: 2, Acks: 1, SyncStandbys: 1}, maphash.MakeSeed())
	s := e.initialState()
	invalid := s
	invalid.store.rule.acks = 3
	e.commit(&s, &invalid, step{kind: stepConfirmRule})
	if e.out[0].state.violation != rejectedTransition ||
		!strings.Contains(e.rejection(), "cannot require 3 acknowledgements") {
		t.Errorf("%v %q", e.out[0].state.violation, e.rejection())
	}
}
