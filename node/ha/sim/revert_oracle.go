package sim

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// revertOracle holds what is needed to check T1 to T3. They replace I1 once a host has gone back in time.
type revertOracle struct {
	happened      bool
	hosts         [8]bool // that have been reverted
	unexamined    [8]bool // that have been reverted since a primary last became steady
	storeReverted bool
	// midElection is true if the store went back into an election. Unless a host remembers later versions, nothing tells a
	// follower of the promotion that succeeded from one of a promotion that has failed.
	midElection bool
	lastLost    int // the last version of the store before that
	// stranded are the acknowledged commits without which a primary has opened, because no copy that answered had them.
	stranded  []ackedCommit
	heldSince time.Duration // since when status has printed a command
}

// checkComparison checks T1 for a decision that lets a primary open: no copy that answers has an acknowledged commit
// that it lacks.
func (w *World) checkComparison(v *ha.View, next *model.Leadership) {
	primary := w.raft.latest().hostOf(next.Primary)
	if !w.reverts.happened || next.Phase != model.Steady || v.Leadership.Phase == model.Steady ||
		v.Leadership.Phase == model.Unknown || primary < 0 || w.oracle.lossAccepted || next.Mode == model.Lease {
		return
	}

	own := &w.hosts[primary].pg.wal
	if !w.hosts[primary].up || w.hosts[primary].agent.report.Epoch != v.Leadership.Epoch {
		return // it may just have been reverted, and is then compared again
	}
	archived := w.newestArchived()
	for _, a := range w.oracle.acked {
		if own.has(a.id, a.position) || w.reverts.midElection && a.epoch > v.Leadership.SteadyEpoch {
			continue
		}
		for h := range v.Members {
			if w.answers(v, h, a) {
				w.violate("T1: %s opens without commit %d at %d, which host %d has", next.Primary, a.id, a.position, h)
			}
		}
		if w.Repository == RepositoryAnswers && w.wasColdStart(v) && archived.has(a.id, a.position) {
			w.violate("T1: %s opens without commit %d at %d, which the repository has", next.Primary, a.id, a.position)
		}
	}
}

// checkOpening checks T1 for a primary that opens without a decision, although its host has been reverted.
func (w *World) checkOpening(h int) {
	if !w.reverts.unexamined[h] {
		return
	}
	for _, a := range w.oracle.acked {
		for o := range w.Instances {
			if w.running(o) && w.hosts[o].pg.wal.has(a.id, a.position) && !w.hosts[h].pg.wal.has(a.id, a.position) {
				w.violate("T1: host %d reopens without commit %d at %d, which host %d has", h, a.id, a.position, o)
			}
		}
	}
}

// answers reports whether the instance on h has commit a, and is in a state to say so.
func (w *World) answers(v *ha.View, h int, a ackedCommit) bool {
	m, x := &v.Members[h], &w.hosts[h]
	inContact := m.Age <= ha.ContactTimeout && m.Report.Incarnation == m.Incarnation &&
		m.HostStatus.State != model.HostUnreachable && m.HostStatus.State != model.HostStopped
	stuck := !m.Report.Stored.Known() && m.IdleFor >= ha.ProgressTimeout
	if !inContact || stuck || m.Report.IncarnationLost != "" || x.pg.incarnation != m.Incarnation {
		return false
	}
	unfit := x.pg.primary || x.fullUntil > w.now || w.firewalled(h) || w.broken == h+1 // to share its WAL
	return x.pg.wal.has(a.id, a.position) && !(unfit && w.beyondMark(h, a))
}

// beyondMark reports whether h has acknowledged a itself, but had not yet recorded that.
func (w *World) beyondMark(h int, a ackedCommit) bool {
	x := &w.hosts[h]
	return a.host == h && x.pg.wal.position(a.position).Compare(x.disk.local.Acknowledged) > 0
}

// wasColdStart reports whether all instances that answer have restarted since they last had the primary's WAL.
func (w *World) wasColdStart(v *ha.View) bool {
	last := v.Leadership.History[len(v.Leadership.History)-1]
	if v.Leadership.Phase == model.Promoting {
		return last.Comparison != nil && last.Comparison.Archive != ""
	}
	return v.Leadership.ColdStart == model.ColdComparing &&
		!slices.ContainsFunc(v.Members, func(m ha.Member) bool { return !m.Report.Cold })
}

// strandCommits excuses the commits that the primary on h lacks because hosts have gone back in time.
func (w *World) strandCommits(h int) {
	if x := &w.hosts[h]; !x.up || x.pg.state == ha.Down && !x.agent.scannedEnd.Known() {
		return // it may just have been reverted, and is then compared again
	}
	l := &w.raft.latest().leadership
	w.oracle.forget(func(a ackedCommit) bool {
		missing := !w.hosts[h].pg.wal.has(a.id, a.position)
		if missing && l.Mode == model.Quorum {
			w.count("commit stranded by a revert")
			w.reverts.stranded = append(w.reverts.stranded, a)
		}
		return missing
	})
}

// checkRewind checks T2: a rewind of h destroys no acknowledged commit. The exception is the last WAL of a primary, of
// which it does not know that it was acknowledged; production sets that aside.
func (w *World) checkRewind(h, source int) {
	commits := w.reverts.stranded
	if w.reverts.happened && !w.oracle.lossAccepted && w.raft.latest().leadership.Mode == model.Quorum {
		commits = slices.Concat(commits, w.oracle.acked)
	}
	for _, a := range commits {
		if w.hosts[h].pg.wal.has(a.id, a.position) && !w.hosts[source].pg.wal.has(a.id, a.position) && !w.beyondMark(h, a) {
			w.violate("T2: host %d is rewound over the acknowledged commit %d at %d", h, a.id, a.position)
		}
	}
}

// checkOperatorNeeded checks T3 before an operator runs the printed command: there is no quorum of instances that were
// never reverted, or else the fork is real.
func (w *World) checkOperatorNeeded(r *model.Revert) {
	l := &w.raft.latest().leadership
	current := ha.IncarnationSet{}
	for h := range w.Instances {
		current[w.hosts[h].pg.incarnation] = w.intact(h) && !w.reverts.hosts[h] && !w.hosts[h].disk.local.Cold
	}
	if l.Phase == model.Recruiting && l.Mode == model.Quorum && !l.Paused && w.Permanent == NoPermanentFault &&
		w.NoFailover == 0 && l.Switchover == nil && ha.HasQuorum(ha.ElectionRule(l), current) {
		w.violate("T3: a quorum has kept running, but the cluster waits for an operator: %+v", *r)
	}
}

// checkNoFalseAlarm checks that no revert is reported unless there was one.
func (w *World) checkNoFalseAlarm(l *model.Leadership) {
	if w.reverts.happened {
		return
	}
	if l.Revert != nil && len(l.Revert.Instances) > 0 {
		w.violate("T1: %+v is said to have gone back in time", l.Revert.Instances[0])
	}
	for _, r := range l.History {
		if r.Missing != nil {
			w.violate("T2: commits are said to be missing: %s", r.Missing)
		}
	}
}

// actsOnLostUpdates reports whether h may be a primary that the reverted store has forgotten. No protocol can fence one
// that is cut off together with the standbys that it needs.
func (w *World) actsOnLostUpdates(h int) bool {
	return w.reverts.storeReverted && w.hosts[h].applied <= w.reverts.lastLost
}
