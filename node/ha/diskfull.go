package ha

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// FullDiskTimeout is how long a primary's disk must stay full before the primary moves. What a query has filled is free
// again sooner, and the query would only follow to the next host.
const FullDiskTimeout = 5 * time.Second

// outOfSpace reports whether the instance would refuse or fail the writes of clients.
func (r *Report) outOfSpace() bool { return r.DiskFull || r.DiskLevel == disk.Full }

// withRoom returns v without the standbys that are short of space themselves, or that no client could reach.
func withRoom(v View, primary *Member) View {
	v.Members = slices.DeleteFunc(slices.Clone(v.Members), func(m Member) bool {
		return m.Incarnation != primary.Incarnation && (m.Report.DiskLevel != disk.Ample || m.portBlocked())
	})
	return v
}

// hasCandidateWithRoom is like hasCandidate, for a standby with ample space.
func hasCandidateWithRoom(v *View, primary *Member) bool {
	roomy := withRoom(*v, primary)
	return hasCandidate(&roomy, roomy.member(primary.Incarnation))
}

// moveWouldHelp reports whether the primary's disk stays full for a cause that a standby does not share. WAL that
// cannot be archived would pile up on any host.
func moveWouldHelp(v *View, primary *Member) bool {
	return primary.FullFor >= FullDiskTimeout && !primary.Report.ArchiveBacklog && hasCandidateWithRoom(v, primary)
}

// moveForSpace switches over from a primary that refuses writes. If the successor soon does the same, the cause has
// followed the clients, and it stays.
func moveForSpace(v View, primary *Member) (d Decision, due bool) {
	l, r := &v.Leadership, &primary.Report
	refuses := r.DiskLevel == disk.Full && r.Primary && r.State == Running
	if !refuses || l.Paused || l.NextRule != nil || v.MovedForSpace || !moveWouldHelp(&v, primary) {
		return d, false
	}

	d = diskFullSwitchover(v, primary, "the disk of "+primary.Instance+" is full")
	return d, d.Next != nil
}

// crashedWithNowhereToGo reports whether a primary that went down on a full disk should restart from its reserve. One
// that does not get anywhere is replaced after all, by any standby that can still be promoted.
func crashedWithNowhereToGo(v *View, primary *Member) bool {
	if primary == nil || !primary.inContact() || !primary.crashed() || !primary.Report.outOfSpace() {
		return false
	}
	if primary.IdleFor <= ProgressTimeout {
		return !hasCandidateWithRoom(v, primary)
	}
	return !slices.ContainsFunc(v.Members, func(m Member) bool {
		return m.Incarnation != primary.Incarnation && m.inContact() && !m.Report.DiskFull
	})
}

// runningDiskFull reports whether the primary is healthy except for a full disk.
func runningDiskFull(primary *Member) bool {
	if primary == nil || !primary.inContact() {
		return false
	}
	r := primary.Report
	return r.DiskFull && r.Failure == "" && r.IncarnationLost == "" && r.Primary && r.State == Running
}

// ruleChangeStuck reports whether a primary with a full disk reports an error instead of confirming a rule
// change; it may never manage to write the configuration. Otherwise it is better to wait for the change,
// because an election, unlike a switchover, needs no space for a shutdown checkpoint.
func ruleChangeStuck(l *model.Leadership, primary *Member) bool {
	if l.NextRule == nil || !runningDiskFull(primary) || primary.Report.Detail == "" {
		return false
	}
	c := primary.Report.Confirmed
	return c == nil || c.Epoch != l.Epoch || c.Version != l.NextRule.Version
}

// diskFullSwitchover replaces a primary with a full disk by a switchover. Once the reserve is used up, it is
// tried only if no other instance is known to have all commits, because the sync rule is empty or stuck in a change.
func diskFullSwitchover(v View, primary *Member, reason string) Decision {
	waiting := Decision{Waiting: reason + ", and no standby can take over yet"}
	to := candidateWithRoom(v, primary)
	if to == nil { // clients cannot write, so an unready standby is better than none
		v = ignoringReadiness(v)
		primary = v.member(primary.Incarnation)
		to = candidateWithRoom(v, primary)
	}
	if to == nil {
		return waiting
	}

	v.Request = &Request{
		To:                   to.Incarnation,
		AllowSlotLoss:        true,
		AllowCollationChange: true,
		Reason:               reason + "; switching over",
	}
	d := decideRequest(v, primary)
	if d.Next == nil {
		return waiting
	}
	d.Accepted = false // there was no operator request
	return d
}

func candidateWithRoom(v View, primary *Member) *Member {
	roomy := withRoom(v, primary)
	return switchoverCandidate(roomy, roomy.member(primary.Incarnation))
}

// diskFullFailoverPending reports whether a primary with a full disk is about to be replaced and so must not
// resume.
func diskFullFailoverPending(v *View, old *Member) bool {
	_, enough := canRecruit(*v)
	return old.Report.DiskFull && v.PhaseAge < ProgressTimeout && enough && hasCandidate(v, old)
}

// readOnlyFallback reports whether an irreplaceable primary with a full disk should restart as a standby
// without an upstream. Ending recovery needs disk space, but serving reads does not. The sync rule is empty,
// so this exposes no unacknowledged commits.
func readOnlyFallback(v *InstanceView) bool {
	l := &v.Leadership
	return v.Postgres.DiskFull && l.Serving && !l.UsesLease() && l.Rule.Acks == 0 && l.EffectiveRule().Acks == 0
}
