package sim

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

// Hosts 0 and 3 are in the preferred data center. A switchover stays there, although commits wait only for the others.
// The preference neither holds up the failover when that data center is lost, nor costs a commit.
func TestPreferredDataCenter(t *testing.T) {
	for seed := range uint64(30) {
		w := New(Options{
			Seed: seed, Instances: 5, Acks: 2, ReplayBatch: 100, SlowReloadOdds: 1000,
			WriteInterval: 40 * time.Millisecond, FaultInterval: time.Hour,
			DataCenters: 3, CrossDataCenter: true, Preference: [8]int{0: 1, 3: 1},
		})
		w.Run(w.now + 30*time.Second)

		c := &w.hosts[w.raft.leader].controller
		c.request = &ha.Request{}
		c.requestedAt = w.now
		w.Run(w.now + 30*time.Second)
		if now := w.raft.latest(); now.hostOf(now.leadership.Primary) != 3 {
			t.Fatalf("seed %d: the switchover did not lead to host 3\n%s", seed, w.Dump())
		}

		w.powerOff(0)
		w.powerOff(3)
		w.Run(w.now + 30*time.Second)
		if w.now-w.oracle.lastAckAt > time.Second || w.Violation() != "" {
			t.Fatalf("seed %d: no recovery; violation: %q\n%s", seed, w.Violation(), w.Dump())
		}
	}
}
