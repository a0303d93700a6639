package sim

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// sharedDiskFleet returns a cluster whose primary is on host 0, with the Raft logs on the disks of the instances.
func sharedDiskFleet(t *testing.T, seed uint64, raftLeader int) (*fleet, *World) {
	f := newFleet(t, seed, 1, ha.DefaultHostTimeout)
	w := f.worlds[0]
	w.RaftOnDataDisk = true
	w.elect(raftLeader)
	f.run(t, 5*time.Second+time.Duration(w.intN(1000))*time.Millisecond)
	return f, w
}

func TestStalledDiskUnderThePrimary(t *testing.T) {
	for name, raftLeader := range map[string]int{"Raft leader": 0, "Raft follower": 1} {
		var longest time.Duration
		for seed := range uint64(20) {
			f, w := sharedDiskFleet(t, seed, raftLeader)
			w.hosts[0].stalledUntil = w.now + 30*time.Second
			longest = max(longest, f.detection(t))

			f.run(t, 3*time.Second)
			if w.hosts[0].pg.state == ha.Running || w.raft.leader == 0 {
				t.Errorf("%s, seed %d: the stalled host has kept its primary or leads Raft", name, seed)
			}
			f.run(t, time.Minute)
			if !w.fullyRedundant() {
				t.Errorf("%s, seed %d: the cluster has not recovered", name, seed)
			}
		}

		t.Logf("%s: %s", name, longest)
		if longest > 5500*time.Millisecond {
			t.Errorf("%s: the election began after %s", name, longest)
		}
	}
}

// PostgreSQL may stay up on a dead disk, and answer every login with an error.
func TestDeadDiskUnderThePrimary(t *testing.T) {
	for seed := range uint64(20) {
		f, w := sharedDiskFleet(t, seed, int(seed%2))
		w.hosts[0].stalledUntil = w.now + time.Hour
		w.killDaemon(0)
		w.sendDiskFaults(0, model.DiskFaults{{State: model.DiskFailed}})
		if took := f.detection(t); took > 3*time.Second {
			t.Errorf("seed %d: the election began after %s", seed, took)
		}
	}
}

// The daemon has stopped for its Raft disk, which must not turn a pause of the primary's disk into a failover.
func TestDeadRaftDiskBesideThePrimary(t *testing.T) {
	for seed := range uint64(20) {
		f := newFleet(t, seed, 1, ha.DefaultHostTimeout)
		w := f.movePrimaryOffLeader(t)
		w.hosts[0].stalledUntil = w.now + 4*time.Second
		w.killDaemon(0)
		w.sendDiskFaults(0, model.DiskFaults{{State: model.DiskFailed, Raft: true}})

		f.run(t, 30*time.Second)
		if f.elections() > 0 {
			t.Errorf("seed %d: the primary was replaced", seed)
		}
	}
}

func TestOtherStalledDisksCauseNoFailover(t *testing.T) {
	for name, c := range map[string]struct {
		hosts         []int
		raftElections uint64
	}{
		"Raft leader":   {[]int{1}, 1},
		"Raft follower": {[]int{2}, 0},
		"all":           {[]int{0, 1, 2}, 0},
	} {
		for seed := range uint64(10) {
			f, w := sharedDiskFleet(t, seed, 1)
			term := w.raft.term
			for _, h := range c.hosts {
				w.hosts[h].stalledUntil = w.now + 8*time.Second
			}

			f.run(t, 30*time.Second)
			if f.elections() > 0 || w.raft.term-term != c.raftElections {
				t.Errorf("%s, seed %d: %d failovers and %d Raft elections", name, seed, f.elections(), w.raft.term-term)
			}
		}
	}
}

// Shared storage stalls, and the primary's disk is the last to resume. It is replaced only if it stays behind.
func TestDisksResumeOneAfterAnother(t *testing.T) {
	for lag, wantFailover := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		for seed := range uint64(10) {
			f, w := sharedDiskFleet(t, seed, 1)
			for h := range 3 {
				w.hosts[h].stalledUntil = w.now + 8*time.Second
			}
			w.hosts[0].stalledUntil += lag

			f.run(t, 15*time.Second)
			if (f.elections() > 0) != wantFailover {
				t.Errorf("lag of %s, seed %d: %d failovers", lag, seed, f.elections())
			}
		}
	}
}

func TestWalksWithRaftOnDataDisk(t *testing.T) {
	for seed := range uint64(100) {
		o := RandomOptions(seed + 1)
		o.RaftOnDataDisk = true
		if !o.Benign {
			o.add(DiskStall, 3)
		}
		if w := Walk(o); w.Violation() != "" {
			t.Errorf("seed %d: %s", o.Seed, w.Violation())
		}
	}
}
