package sim

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The daemon of a busy host misses a few heartbeats, just before or just after the switchover to it has begun.
func TestSwitchoverWaitsForLateTarget(t *testing.T) {
	const target, pause = 2, 1200 * time.Millisecond
	for seed := range uint64(40) {
		o := Options{Seed: seed, Instances: 3, Acks: 1, ReplayBatch: 100, SlowReloadOdds: 1000}
		o.WriteInterval = 40 * time.Millisecond
		o.FaultInterval = time.Hour
		w := New(o)
		w.Run(w.now + 20*time.Second)
		if w.raft.leader == target {
			continue
		}

		w.OnDecision = func(_ ha.View, d ha.Decision) {
			for _, e := range d.Events {
				if e.Severity != model.SeverityInfo {
					t.Errorf("seed %d: %s", seed, e.Message)
				}
			}
		}
		w.hosts[target].hungUntil = w.now + pause
		w.Run(w.now + time.Duration(seed)*pause/40)
		w.switchOverTo(target)
		w.Run(w.now + 20*time.Second)

		latest := w.raft.latest()
		if latest.leadership.Primary != latest.incarnation(target) || !w.healthy() || w.Violation() != "" {
			t.Errorf("seed %d: the target is not a healthy primary; violation: %q", seed, w.Violation())
		}
	}
}

// The former primary is still asking the target for its history when that dies, and the next primary needs it to open.
func TestRequestToDeadPrimaryDoesNotDelayFailover(t *testing.T) {
	const target, tick = 2, 10 * time.Millisecond
	for seed := range uint64(40) {
		o := Options{Seed: seed, Instances: 3, Acks: 1, ReplayBatch: 100, SlowReloadOdds: 1000}
		o.WriteInterval = 40 * time.Millisecond
		o.FaultInterval = time.Hour
		w := New(o)
		w.Run(w.now + 20*time.Second)
		if w.raft.leader == target {
			continue
		}
		runUntil := func(epoch model.Epoch, phase model.Phase) {
			for deadline := w.now + time.Minute; w.now < deadline; w.Run(w.now + tick) {
				if l := w.raft.latest().leadership; l.Epoch == epoch && l.Phase == phase {
					return
				}
			}
			t.Fatalf("seed %d: epoch %d is never %s", seed, epoch, phase)
		}

		w.switchOverTo(target)
		runUntil(2, model.Steady)
		w.Run(w.now + time.Duration(seed)*5*tick)
		w.powerOff(target)
		runUntil(3, model.Promoting)
		elected := w.now
		runUntil(3, model.Steady)

		if took := w.now - elected; took > sourceTimeout/2 || w.Violation() != "" {
			t.Errorf("seed %d: the promotion took %s; violation: %q", seed, took, w.Violation())
		}
	}
}
