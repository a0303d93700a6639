package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// The standby that returns with missing commits also proves that the store has lost an update. The primary is verified
// without an operator, so nobody has accepted the loss of those commits.
func TestLateStandbyThatRevealsRevertedStoreKeepsItsCommits(t *testing.T) {
	withManyTimings(t, nil, func(t *testing.T, w *World) {
		const late = 1
		w.takeSnapshots([]int{0, 2})
		w.raft.commit(*w.raft.latest())
		w.replicate(w.raft.leader)
		w.Run(w.now + 10*time.Second)

		for h := range w.Instances {
			w.powerOff(h)
		}
		for _, h := range []int{0, 2} {
			w.revertHost(h)
			w.after(time.Second, evRepair, h, repairPower, 0)
		}
		w.expectWritesOn(t, 2*time.Minute, 0, 2)

		w.after(time.Second, evRepair, late, repairPower, 0)
		w.expectWritesOn(t, time.Minute, 0, 2)
		recorded := func(r model.TimelineRecord) bool { return r.Missing != nil }
		if !slices.ContainsFunc(w.raft.latest().leadership.History, recorded) {
			t.Errorf("the commits of the late standby are not on record as missing\n%s", w.Dump())
		}
	})
}
