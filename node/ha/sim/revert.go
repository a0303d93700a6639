package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// RepositoryState is how the backup repository behaves throughout a walk. It is never reverted.
type RepositoryState uint8

// States of the repository.
const (
	NoRepository RepositoryState = iota
	RepositoryAnswers
	RepositoryHangs
)

// notWithReverts are the faults that walks with reverts leave out. The oracle could not tell their losses from those of
// a revert, or the timelines of a promotion by hand from those that the store has forgotten.
var notWithReverts = []Fault{DiskLoss, DataLoss, DataRollback, RaftDataLoss, StoreRestored, ExternalPromotion}

// addReverts makes hosts go back in time in a walk.
func (o *Options) addReverts(r *rand.Rand) {
	o.add(HostSnapshot, 4)
	o.add(HostRevert, 4)
	o.Repository = RepositoryState(r.IntN(3))
}

// snapshot is a copy of all disks of a host, taken while it was frozen.
type snapshot struct {
	disk    disk
	pg      postgres
	applied int
}

// raftLog is how a host's copy of the store relates to the Raft leader's.
type raftLog struct {
	reverted       bool // it ends at version end, and no leader has extended it since
	end            int
	hasLostUpdates bool // it has versions that the leader has lost
}

// drawHosts returns h alone, all hosts, or h and a random subset of the others.
func (w *World) drawHosts(h int) (hosts []int) {
	odds := w.intN(4)
	for o := range w.hosts {
		if o == h || w.intN(3) < odds {
			hosts = append(hosts, o)
		}
	}
	return hosts
}

func (w *World) takeSnapshots(hosts []int) {
	for _, h := range hosts {
		x := &w.hosts[h]
		x.snapshot = &snapshot{disk: x.disk, pg: x.pg.clone(), applied: x.applied}
		if x.raftLog.reverted {
			x.snapshot.applied = x.raftLog.end
		}
		w.tracef(h, "snapshot at %s", x.pg.wal.position(x.pg.wal.end()))
	}
}

func (p postgres) clone() postgres {
	p.wal.records, p.slots, p.waiting = slices.Clone(p.wal.records), slices.Clone(p.slots), nil
	return p
}

// revertHosts returns those of hosts that have a snapshot to it, and reports whether there were any. Failover may be
// paused first, and the other hosts may lose power too. All start again in a random order.
func (w *World) revertHosts(hosts []int) bool {
	hosts = slices.DeleteFunc(hosts, func(h int) bool { return w.hosts[h].snapshot == nil })
	if len(hosts) == 0 || w.reverts.storeReverted { // as in restore.go, IDs would be reused beyond recognition
		return false
	}
	if w.intN(3) == 0 {
		w.setPaused(true)
		w.after(2*w.longDuration(), evRepair, 0, repairPause, 0)
	}

	blackout := w.intN(3) == 0
	for h := range w.hosts {
		reverts := slices.Contains(hosts, h)
		if !reverts && !blackout {
			continue
		}

		w.powerOff(h)
		w.after(w.longDuration(), evRepair, h, repairPower, 0)
		if reverts {
			w.revertHost(h)
		}
	}
	return true
}

// revertHost returns a host that is powered off to its snapshot.
func (w *World) revertHost(h int) {
	x := &w.hosts[h]
	x.disk = x.snapshot.disk
	x.pg = x.snapshot.pg.clone()
	x.applied = x.snapshot.applied
	x.untried = false
	x.raftLog = raftLog{reverted: true, end: x.applied}
	w.exitPostgres(h, false, true)

	w.tracef(h, "goes back to %s", x.pg.wal.position(x.pg.wal.end()))
	w.reverts.hosts[h], w.reverts.unexamined[h] = true, true
	w.reverts.happened = true
}

// revertedPeer returns another running server with a reverted log that would vote for s, or -1.
func (w *World) revertedPeer(s int) int {
	for o := range servers {
		log := w.hosts[o].raftLog
		if o != s && log.reverted && log.end <= w.hosts[s].raftLog.end && w.running(o) && w.reaches(s, o) && w.reaches(o, s) {
			return o
		}
	}
	return -1
}

// canWin reports whether the log of server s is recent enough for a majority.
func (w *World) canWin(s int) bool {
	log := w.hosts[s].raftLog
	return !log.hasLostUpdates && (!log.reverted || w.revertedPeer(s) >= 0)
}

// revertStore makes the log of s that of the Raft group, if s is about to be elected with a reverted one.
func (w *World) revertStore(s int) {
	log, last := w.hosts[s].raftLog, w.raft.last()
	if !log.reverted || log.end == last {
		return
	}

	for h := range w.hosts {
		x := &w.hosts[h]
		end := x.applied
		if x.raftLog.reverted {
			end = x.raftLog.end
		}
		x.raftLog = raftLog{hasLostUpdates: end > log.end}
	}
	w.tracef(-1, "the store goes back to version %d of %d", log.end, last)
	w.count("store reverted")
	w.raft.commit(w.raft.versions[log.end])
	w.reverts.storeReverted, w.reverts.lastLost = true, last
	w.reverts.midElection = w.raft.latest().leadership.Phase != model.Steady
	w.oracle.ackerByEpoch = nil
}

// reconcileRaftLogs lets the hosts that reach the Raft leader catch up. One that has lost updates makes the store count
// as restored first.
func (w *World) reconcileRaftLogs() {
	s := w.raft.leader
	if s < 0 || !w.hasQuorum(s) {
		return
	}
	for h := range w.hosts {
		x := &w.hosts[h]
		if x.raftLog == (raftLog{}) || !w.running(h) || !w.reaches(s, h) || !w.reaches(h, s) {
			continue
		}

		noticed := x.raftLog.hasLostUpdates
		x.raftLog = raftLog{}
		if now := *w.raft.latest(); noticed && now.leadership.SystemID != "" {
			w.tracef(h, "notices that the store has lost updates")
			now.leadership.Phase, now.leadership.CatchUp = model.Unknown, nil
			w.raft.commit(now)
			w.hosts[s].controller.request = nil
			w.replicate(s)
		}
	}
}

// askRepository returns what the agent on h knows about the archived WAL. Only a cold instance asks.
func (w *World) askRepository(h int) model.ArchivedWAL {
	x := &w.hosts[h]
	if w.Repository == NoRepository || !x.disk.local.Cold {
		return model.ArchivedWAL{}
	}
	if x.agent.answerAt == 0 {
		x.agent.answerAt = w.now + w.shortDuration()
	}
	if w.Repository == RepositoryHangs || w.now < x.agent.answerAt {
		return model.ArchivedWAL{Answer: model.ArchivePending}
	}

	log := w.newestArchived()
	if log.end() == 0 {
		return model.ArchivedWAL{Answer: model.ArchiveAnswered}
	}
	end := log.position(log.end())
	return model.ArchivedWAL{
		Answer: model.ArchiveAnswered, End: end, HighestTimeline: end.Timeline, Parent: log.history(log.end()).Parent(),
	}
}

// newestArchived returns the archived WAL up to the end of the highest timeline.
func (w *World) newestArchived() (log wal) {
	var highest model.Timeline
	for t := range w.archived {
		highest = max(highest, t)
	}
	for _, r := range w.archived[highest] {
		log.append(r)
	}
	return log
}

// operatorPatience is how long the operator waits before running the command that status prints.
const operatorPatience = 15 * time.Second

// runRevertOperator models an operator who does what status says once the faults have ended. That is a failover to the
// best copy, or to discard an instance that has returned with missing commits. A restore is not modeled.
func (w *World) runRevertOperator() {
	now, s := w.raft.latest(), w.raft.leader
	if !w.reverts.happened || w.Faults != nil || s < 0 || !w.hosts[s].leads || w.hosts[s].controller.request != nil {
		return
	}
	if now.leadership.Paused { // the store went back to a pause
		w.setPaused(false)
		return
	}
	if now.leadership.Phase == model.Steady {
		w.discardForks()
	}

	r := now.leadership.Revert
	if r == nil || r.Best == "" || w.reverts.heldSince == 0 {
		w.reverts.heldSince = w.now
		return
	}
	if w.now-w.reverts.heldSince < operatorPatience || now.leadership.Phase == model.Promoting {
		return
	}

	w.reverts.heldSince = w.now - operatorPatience + time.Second
	w.checkOperatorNeeded(r)
	if len(r.Ahead) == 0 && !r.Archive.Known() {
		w.oracle.losslessChoice = r.Best // so that T1 still applies
	}
	w.count("an operator ends a revert")
	w.tracef(now.hostOf(r.Best), "chosen as primary by the operator (%+v)", *r)
	c := &w.hosts[s].controller
	c.request = &ha.Request{To: r.Best, Failover: true, AllowDataLoss: !r.Lossless, OldPrimaryIsDead: !w.anyPrimary()}
	c.requestedAt = w.now
}

// discardForks reinitializes the instances whose missing commits are on record.
func (w *World) discardForks() {
	now := w.raft.latest()
	for h := range w.Instances {
		a := &w.hosts[h].agent
		recorded := slices.ContainsFunc(now.leadership.History, func(r model.TimelineRecord) bool { return r.Missing != nil })
		if a.assigned && a.report.Missing != nil && a.self.Incarnation == now.incarnation(h) && recorded {
			w.count("missing commits discarded")
			w.commitInstances([]model.Incarnation{a.self.Incarnation})
			return
		}
	}
}
