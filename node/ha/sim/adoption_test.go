package sim

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// newAdopted returns a world right after the commit of an adoption. The members are stopped, and that on host 2 lacks
// the last commits of the former owner.
func newAdopted(seed uint64) *World {
	w := New(Options{Seed: seed, Instances: 3, Acks: 1, WriteInterval: 50 * time.Millisecond, FaultInterval: time.Hour})
	w.Run(w.now + 20*time.Second)
	w.powerOff(2)
	w.Run(w.now + time.Second)
	w.runAs(model.DesiredStopped)
	checkpoints := []model.LSN{2, 2, 1}

	now := w.raft.latest()
	owner := model.FormerOwner{SystemID: now.leadership.SystemID, Timeline: 1}
	for h, i := range now.instances {
		m := model.Member{Instance: i.Name, Incarnation: i.Incarnation, Checkpoint: checkpoints[h]}
		owner.Members = append(owner.Members, m)
	}
	c := model.Cluster{Name: cluster}
	c.Spec.Instances = w.Instances
	c.Spec.Durability = model.Durability{Mode: model.Quorum, SyncNodes: w.Acks}
	c.Status.FormerOwner = &owner

	adopted := c.AdoptedLeadership()
	adopted.Serving = true
	w.raft.commit(state{leadership: adopted, instances: now.instances})
	w.replicate(w.raft.leader)
	w.boot(2)
	return w
}

// The primary's host is lost at any moment of its first start. The first rule must allow a failover that keeps the
// commits of the former owner.
func TestPrimaryIsLostAfterAdoption(t *testing.T) {
	for seed := range uint64(40) {
		w := newAdopted(seed + 1)
		w.setDesired(model.DesiredRunning)
		w.Run(w.now + time.Duration(seed*seed)*2*time.Millisecond)
		w.setPaused(false)
		w.powerOff(0)
		lost := w.now
		w.Run(w.now + time.Minute)

		if w.oracle.lastAckAt < lost+time.Second || w.Violation() != "" {
			t.Fatalf("seed %d: no failover; violation: %q\n%s", w.Seed, w.Violation(), w.Dump())
		}
	}
}
