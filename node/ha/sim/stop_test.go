package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A cluster that was stopped for longer than any timeout starts with the same primary and the same sync rule.
func TestStartAfterLongStop(t *testing.T) {
	for seed := range uint64(40) {
		o := Options{Seed: seed + 1, Instances: 3, Acks: int(seed % 2), Lease: seed%4 == 0}
		o.WriteInterval, o.FaultInterval = 100*time.Millisecond, time.Hour
		w := New(o)
		w.Run(w.now + time.Minute)
		w.runAs(model.DesiredStopped)
		started := w.now
		w.OnDecision = func(_ ha.View, d ha.Decision) {
			if d.Next.Phase != model.Steady || d.Next.NextRule != nil {
				t.Errorf("seed %d: the start caused %v", o.Seed, d.Events)
			}
		}
		w.runAs(model.DesiredRunning)
		if w.oracle.lastAckAt < started || !w.healthy() || w.Violation() != "" {
			t.Errorf("seed %d: the cluster did not recover; violation: %q", o.Seed, w.Violation())
		}
	}
}

// runAs gives all instances a minute to reach a desired state.
func (w *World) runAs(desired model.DesiredState) {
	w.setDesired(desired)
	w.Run(w.now + time.Minute)
}

func (w *World) setDesired(desired model.DesiredState) {
	now := w.raft.latest()
	instances := slices.Clone(now.instances)
	for i := range instances {
		instances[i].Desired = desired
	}
	w.raft.amend(state{leadership: now.leadership, instances: instances})
	w.replicate(w.raft.leader)
}
