package sim

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	budget "github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/node/ha"
)

func TestFullDisksAndLeadership(t *testing.T) {
	for name, c := range map[string]struct {
		fault  func(*World)
		epochs model.Epoch
	}{
		"a query fills the primary's disk, six times": {func(w *World) { followPrimary(w, ha.FullDiskTimeout/2) }, 0},
		"a lasting cause follows the primary":         {func(w *World) { followPrimary(w, 4*ha.FullDiskTimeout) }, 1},
		"all disks are full":                          {fillAll, 0},
		"the primary crashes on full disks": {func(w *World) {
			fillAll(w)
			w.exitPostgres(hostOfLeaderLock(w), false, false)
		}, 0},
		"the primary hangs on full disks": {func(w *World) {
			fillAll(w)
			w.hosts[hostOfLeaderLock(w)].stalledUntil = w.now + 30*time.Second
		}, 1},
	} {
		for seed := range uint64(10) {
			w := New(Options{
				Seed: seed + 1, Instances: 3, Acks: 1, WriteInterval: 100 * time.Millisecond, FaultInterval: time.Hour,
			})
			w.Run(w.now + time.Minute)
			before := w.raft.latest().leadership.Epoch

			c.fault(w)
			w.Run(w.now + 2*time.Minute)

			epochs := w.raft.latest().leadership.Epoch - before
			if epochs != c.epochs || !w.healthy() || w.Violation() != "" {
				t.Errorf("%s, seed %d: %d new epochs, want %d; healthy: %v; violation: %q",
					name, seed+1, epochs, c.epochs, w.healthy(), w.Violation())
			}
		}
	}
}

// followPrimary fills the disk of whichever instance is the primary for a while, six times.
func followPrimary(w *World, duration time.Duration) {
	for range 6 {
		x := &w.hosts[hostOfLeaderLock(w)]
		x.diskLevel = budget.Full
		w.Run(w.now + duration)
		x.diskLevel = budget.Ample
		w.Run(w.now + 5*time.Second)
	}
}

func fillAll(w *World) {
	for h := range w.hosts {
		w.hosts[h].diskLevel = budget.Full
	}
	w.Run(w.now + 4*ha.FullDiskTimeout)
}

func hostOfLeaderLock(w *World) int {
	now := w.raft.latest()
	for h := range w.Instances {
		if now.incarnation(h) == now.leadership.Primary {
			return h
		}
	}
	panic("there is no primary")
}
