package sim_test

import (
	"flag"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim"
)

var seeds = flag.Uint64("seeds", 2000, "how many random walks TestWalks takes")

// TestWalks takes random walks. A failing one is shown again by go run ./node/ha/sim/cmd -trace -from SEED.
func TestWalks(t *testing.T) {
	total := sim.NewTally()
	var mu sync.Mutex
	t.Run("seeds", func(t *testing.T) {
		for part := range uint64(runtime.GOMAXPROCS(0)) {
			t.Run(fmt.Sprint(part), func(t *testing.T) {
				t.Parallel()
				subtotal := sim.NewTally()
				for seed := 1 + part; seed <= *seeds; seed += uint64(runtime.GOMAXPROCS(0)) {
					w := sim.Walk(sim.Draw(seed))
					subtotal.Add(&w.Tally)
					if reason := w.Violation(); reason != "" {
						t.Errorf("seed %d: %s", seed, reason)
					}
				}
				mu.Lock()
				defer mu.Unlock()
				total.Add(&subtotal)
			})
		}
	})
	t.Log("\n" + total.String())
	if *seeds >= 1000 {
		checkCoverage(t, &total)
	}
}

// checkCoverage holds that the walks met what they are for: a fault that never met an election was not tested.
func checkCoverage(t *testing.T, tally *sim.Tally) {
	for _, f := range sim.Faults() {
		if tally.Faults[f] == 0 || tally.InElection[f] == 0 {
			t.Errorf("%s: %d times, %d of them in elections", f, tally.Faults[f], tally.InElection[f])
		}
	}
	for _, step := range []ha.Action{
		ha.Initialize, ha.CopyData, ha.Start, ha.Stop, ha.Detach, ha.PromiseTo, ha.Follow, ha.Rewind, ha.Promote,
		ha.MakeSlots, ha.Confirm, ha.Open, ha.Close, ha.Restart,
	} {
		if tally.Steps[step] == 0 {
			t.Errorf("no agent took the step %q", step)
		}
	}
	for _, phase := range []string{"recruiting", "promoting", "steady", "resumed"} {
		if tally.Phases[phase] == 0 {
			t.Errorf("no cluster became %q", phase)
		}
	}
}

// TestWalksWithArchive: what standbys take from it loses nothing and forks nothing.
func TestWalksWithArchive(t *testing.T) {
	restored := 0
	for seed := range uint64(200) {
		o := sim.Draw(seed + 1)
		o.Archive, o.Lasting = true, 0
		w := sim.Walk(o)
		if reason := w.Violation(); reason != "" {
			t.Errorf("seed %d: %s", o.Seed, reason)
		}
		restored += w.Tally.Counts["restored from the archive"]
	}
	if restored == 0 {
		t.Error("nobody took anything from it")
	}
}

// TestWalkIsDeterministic: a seed is a history, or a failing one could not be looked at.
func TestWalkIsDeterministic(t *testing.T) {
	o := sim.Draw(5)
	o.Trace = true
	first, second := sim.Walk(o), sim.Walk(o)
	if !reflect.DeepEqual(first.History(), second.History()) {
		t.Error("the same seed gave two histories")
	}
	o.Trace = false
	if silent := sim.Walk(o); silent.Tally.Events != first.Tally.Events || silent.Tally.Acked != first.Tally.Acked {
		t.Errorf("without a history it went differently: %d and %d events", silent.Tally.Events, first.Tally.Events)
	}
	if len(first.History()) < 10 || !strings.Contains(strings.Join(first.History(), "\n"), "acknowledges commit") {
		t.Error("the history says nothing")
	}
}

// TestOracleDetectsBlockedWrites: of two instances the standby is needed, so commits wait until it is out of the rule.
func TestOracleDetectsBlockedWrites(t *testing.T) {
	o := sim.Draw(12)
	o.Instances, o.Acks, o.Faults, o.FaultPeriod = 2, 1, []sim.Fault{sim.PowerLoss}, 10*time.Minute
	if reason := sim.Walk(o).Violation(); !strings.HasPrefix(reason, "I4: writes have stopped") {
		t.Errorf("the oracle says %q", reason)
	}
}

// TestScriptReproducesWalk: the faults of a walk, written down and read again, make the same history.
func TestScriptReproducesWalk(t *testing.T) {
	for seed := range uint64(30) {
		o := sim.Draw(seed)
		drawn := sim.Walk(o)
		for _, s := range drawn.Struck {
			read, err := sim.ParseStrike(s.String())
			if err != nil {
				t.Fatal(err)
			}
			o.Script = append(o.Script, read)
		}
		if !reflect.DeepEqual(sim.Walk(o).Dump(), drawn.Dump()) {
			t.Errorf("seed %d ends otherwise as a script", seed)
		}
	}
}
