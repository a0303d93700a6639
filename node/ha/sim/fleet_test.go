package sim

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// fleet is several clusters on three machines, over which their primaries are spread. They share only the CPUs; each
// has a Raft group and daemons of its own.
type fleet struct {
	worlds   []*World
	machines [servers]machine
}

func newFleet(t *testing.T, seed uint64, clusters int, hostTimeout time.Duration) *fleet {
	f := &fleet{}
	for k := range clusters {
		f.add(Options{
			Seed: seed*100 + uint64(k), HostTimeout: hostTimeout,
			WriteInterval: []time.Duration{40 * time.Millisecond, time.Minute}[k/servers%2],
		})
	}
	f.run(t, 15*time.Second)
	return f
}

// add adds a cluster of three instances without random faults.
func (f *fleet) add(o Options) {
	o.Instances, o.Acks = servers, 1
	o.Benign, o.FaultInterval = true, time.Hour
	o.SlowReloadOdds, o.ReplayBatch = 1000, 100

	w := New(o)
	w.oracle.mayWait = true
	for h := range w.hosts {
		w.hosts[h].machine = &f.machines[(h+len(f.worlds))%servers]
	}
	f.worlds = append(f.worlds, w)
}

func (f *fleet) now() time.Duration { return f.worlds[0].now }

func (f *fleet) run(t *testing.T, d time.Duration) {
	for end := f.now() + d; f.now() < end; {
		next := f.now() + 10*time.Millisecond
		for _, w := range f.worlds {
			if w.Run(next); w.Violation() != "" {
				t.Fatalf("seed %d: %s", w.Seed, w.Violation())
			}
		}
		for m := range f.machines {
			if next%ha.HeartbeatInterval == 0 {
				f.machines[m].tick(next)
			}
		}
	}
}

func (f *fleet) elections() (n int) {
	for _, w := range f.worlds {
		n += w.Tally.Elections
	}
	return n
}

// detection returns how long it takes until the first cluster begins an election, or a minute.
func (f *fleet) detection(t *testing.T) time.Duration {
	began := f.now()
	for f.worlds[0].raft.latest().leadership.Phase == model.Steady && f.now()-began < time.Minute {
		f.run(t, 10*time.Millisecond)
	}
	return f.now() - began
}

// movePrimaryOffLeader makes sure that the Raft leader of the first cluster is not on its primary's host.
func (f *fleet) movePrimaryOffLeader(t *testing.T) *World {
	w := f.worlds[0]
	w.elect(1)
	f.run(t, 2*time.Second+time.Duration(w.intN(1000))*time.Millisecond)
	return w
}

func TestStarvedHostsCauseNoElection(t *testing.T) {
	for _, timeout := range hostTimeouts {
		elections, logins := 0, 0
		for seed := range uint64(6) {
			f := newFleet(t, seed, 12, timeout)
			for m := range f.machines[:1+seed%2*2] { // one or all
				f.machines[m].logins = 0
				f.machines[m].starve(time.Duration(1+seed/2)*700*time.Millisecond, f.now()+time.Minute)
			}
			f.run(t, 70*time.Second)
			elections, logins = elections+f.elections(), logins+f.machines[0].logins
		}
		if t.Logf("host timeout %s: %d logins on a starved host", timeout, logins); elections > 0 {
			t.Errorf("host timeout %s: %d elections", timeout, elections)
		}
	}
}

// Dropping a standby that is slow but streams would cost durability, and add the work of two rule changes.
func TestStarvedStandbysStayInTheSyncRule(t *testing.T) {
	for seed := range uint64(4) {
		f := newFleet(t, seed, 6, hostTimeouts[0])
		versions := func() (sum uint64) {
			for _, w := range f.worlds {
				sum += uint64(w.raft.latest().leadership.Rule.Version)
			}
			return sum
		}
		before := versions()
		f.machines[0].starve(2100*time.Millisecond, f.now()+30*time.Second)
		if f.run(t, 40*time.Second); versions() != before {
			t.Errorf("seed %d: %d changes of a sync rule", seed, versions()-before)
		}
	}
}

// The times in these tests are virtual, and so repeat exactly.
func TestDetectionTime(t *testing.T) {
	for _, c := range []struct {
		name    string
		timeout time.Duration
		fault   func(*fleet, *World)
		within  time.Duration
	}{
		{"power loss", hostTimeouts[0], func(_ *fleet, w *World) { w.powerOff(0) }, 1350 * time.Millisecond},
		{"power loss, lowest timeout", hostTimeouts[1], func(_ *fleet, w *World) { w.powerOff(0) }, 500 * time.Millisecond},
		{"power loss, stuttering Raft leader", hostTimeouts[0], func(_ *fleet, w *World) {
			w.stutter(w.raft.leader, w.now+time.Minute)
			w.powerOff(0)
		}, 3 * time.Second},
		{"host that can send but not receive", hostTimeouts[0], func(_ *fleet, w *World) {
			w.cut[1][0], w.cut[2][0] = true, true
		}, 3 * time.Second},
		{"stalled disk, all hosts starved", hostTimeouts[0], func(f *fleet, w *World) {
			for m := range f.machines {
				f.machines[m].starve(200*time.Millisecond, f.now()+time.Minute)
			}
			w.hosts[0].stalledUntil = w.now + time.Minute
		}, 15 * time.Second},
	} {
		var longest time.Duration
		for seed := range uint64(10) {
			f := newFleet(t, seed, 3, c.timeout)
			c.fault(f, f.movePrimaryOffLeader(t))
			longest = max(longest, f.detection(t))
		}
		if t.Logf("%s: %s", c.name, longest); longest > c.within {
			t.Errorf("%s: detected after %s, want at most %s", c.name, longest, c.within)
		}
	}
}

// A paused virtual machine answers nothing, like one without power.
func TestPauseOfOneSecondCausesNoElection(t *testing.T) {
	for seed := range uint64(10) {
		f := newFleet(t, seed, 6, hostTimeouts[0])
		for range 5 {
			for _, w := range f.worlds {
				w.hosts[0].frozenUntil = w.now + time.Second
			}
			f.run(t, 5*time.Second+f.worlds[0].shortDuration())
		}
		if n := f.elections(); n > 0 {
			t.Errorf("seed %d: %d elections", seed, n)
		}
	}
}
