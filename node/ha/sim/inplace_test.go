package sim

import (
	"testing"
	"time"
)

// A restore in place may take the only standby out of the sync rule to use its place, and may open the restored primary
// before it has one. The primary's host fails at any moment of either change, and later returns with every commit.
func TestPrimaryFailsWhileRestoreChangesStandbys(t *testing.T) {
	for name, change := range map[string]func(*World) bool{
		"the standby gives up its place": func(w *World) bool {
			w.Run(w.now + time.Minute)
			return w.remove(1)
		},
		"the primary has opened alone": func(w *World) bool {
			w.Acks = 0
			w.powerOff(1)
			w.Run(w.now + time.Minute)
			w.Acks = 1
			w.boot(1)
			return w.serves()
		},
	} {
		for seed := range uint64(40) {
			w := New(Options{
				Seed: seed + 1, Instances: 2, Acks: 1, WriteInterval: 50 * time.Millisecond, FaultInterval: time.Hour,
			})
			if !change(w) {
				t.Fatalf("%s, seed %d: the change has not begun", name, w.Seed)
			}

			w.Run(w.now + time.Duration(seed*seed)*10*time.Millisecond)
			w.powerOff(0)
			w.Run(w.now + 30*time.Second)
			returned := w.now
			w.boot(0)
			w.Run(w.now + time.Minute)
			if w.oracle.lastAckAt < returned || !w.healthy() || w.Violation() != "" {
				t.Errorf("%s, seed %d: the cluster did not recover; violation: %q", name, w.Seed, w.Violation())
			}
		}
	}
}
