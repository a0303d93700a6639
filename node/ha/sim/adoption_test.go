package sim

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// newAdopted returns a world right after the commit of an adoption. The members are stopped, and that on host 2 lacks
// the last commits of the former owner.
func newAdopted(seed uint64) *World {
	w := New(Options{Seed: seed, Instances: 3, Acks: 1, WriteInterval: 50 * time.Millisecond, FaultInterval: time.Hour})
	w.Run(w.now + 20*time.Second)
	w.powerOff(2)
	w.Run(w.now + time.Second)
	w.runAs(model.DesiredStopped)
	w.boot(2)
	w.takeOver(1, []int{0, 1, 2}, []model.LSN{2, 2, 1})
	return w
}

// takeOver commits the adoption of stopped members, given by their hosts with the primary's first.
func (w *World) takeOver(timeline model.Timeline, hosts []int, checkpoints []model.LSN) {
	now := w.raft.latest()
	owner := model.FormerOwner{SystemID: now.leadership.SystemID, Timeline: timeline}
	for n, h := range hosts {
		i := now.instances[h]
		m := model.Member{Instance: i.Name, Incarnation: i.Incarnation, Checkpoint: checkpoints[n]}
		owner.Members = append(owner.Members, m)
	}
	c := model.Cluster{Name: cluster}
	c.Spec.Instances = w.Instances
	c.Spec.Durability = model.Durability{Mode: model.Quorum, SyncNodes: w.Acks}
	c.Status.FormerOwner = &owner

	w.onTrial = true
	clear(w.oracle.ackerByEpoch) // the former owner's epochs only stand for its past
	w.raft.commit(state{leadership: c.AdoptedLeadership(), instances: now.instances})
	w.replicate(w.raft.leader)

	for _, h := range hosts { // no agent has known the data
		w.killDaemon(h)
		w.hosts[h].disk = disk{runtimeConfig: runtimeConfig{names: namesBlocking}}
		w.updateLocal(h, func(l *ha.Local) { l.RecordAdoption(&owner) })
		w.hosts[h].untried = true
		w.startDaemon(h)
	}
	w.Run(w.now + 10*time.Second)
}

// permitOpening commits the end of an adoption's trial.
func (w *World) permitOpening() {
	now := w.raft.latest()
	l := now.leadership
	l.Serving = true
	w.onTrial = false
	w.raft.commit(state{leadership: l, instances: now.instances})
	if w.raft.leader >= 0 {
		w.replicate(w.raft.leader)
	}
}

// While the former owner may still get the cluster back, pgctl acknowledges no commit and promotes nobody, whichever
// host fails and returns. Afterwards it serves.
func TestAdoptionOnTrialChangesNothing(t *testing.T) {
	for seed := range uint64(30) {
		w := newAdopted(seed + 1)
		began := w.now
		w.setDesired(model.DesiredRunning)
		w.Run(w.now + time.Duration(seed*seed)*5*time.Millisecond)
		w.powerOff(int(seed % 3))
		w.Run(w.now + 30*time.Second)
		w.boot(int(seed % 3))
		w.Run(w.now + 30*time.Second)

		if l := w.raft.latest().leadership; w.oracle.lastAckAt > began || l.Epoch != model.AdoptionEpoch || l.Serving {
			t.Fatalf("seed %d: the cluster was opened or has failed over: %+v\n%s", w.Seed, l, w.Dump())
		}

		w.permitOpening()
		w.Run(w.now + time.Minute)
		if w.oracle.lastAckAt < began || w.Violation() != "" {
			t.Fatalf("seed %d: no commit after the trial; violation: %q\n%s", w.Seed, w.Violation(), w.Dump())
		}
	}
}

// The former owner has switched over long ago, so nothing but the adoption vouches for the members' timeline.
func TestAdoptionOnLaterTimeline(t *testing.T) {
	for seed := range uint64(10) {
		w := New(Options{Seed: seed + 1, Instances: 3, Acks: 1, WriteInterval: time.Second, FaultInterval: time.Hour})
		w.Run(w.now + 20*time.Second)
		w.switchOverTo(1)
		w.Run(w.now + 20*time.Second)
		w.runAs(model.DesiredStopped)

		w.originsRemoved = true
		w.takeOver(2, []int{1, 0, 2}, []model.LSN{2, 2, 2})

		adopted := w.now
		w.runAs(model.DesiredRunning)
		w.permitOpening()
		w.Run(w.now + time.Minute)
		if w.Tally.Counts["directory kept aside"] > 0 || w.oracle.lastAckAt < adopted || w.Violation() != "" {
			t.Fatalf("seed %d: counts: %v; violation: %q\n%s", w.Seed, w.Tally.Counts, w.Violation(), w.Dump())
		}
	}
}

// The primary's host is lost at any moment of its first start. The first rule must allow a failover that keeps the
// commits of the former owner.
func TestPrimaryIsLostAfterAdoption(t *testing.T) {
	for seed := range uint64(40) {
		w := newAdopted(seed + 1)
		w.setDesired(model.DesiredRunning)
		w.Run(w.now + time.Duration(seed*seed)*2*time.Millisecond)
		w.permitOpening()
		w.powerOff(0)
		lost := w.now
		w.Run(w.now + time.Minute)

		if w.oracle.lastAckAt < lost+time.Second || w.Violation() != "" {
			t.Fatalf("seed %d: no failover; violation: %q\n%s", w.Seed, w.Violation(), w.Dump())
		}
	}
}
