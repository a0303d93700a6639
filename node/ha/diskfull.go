package ha

import "github.com/pgctl/pgctl/model"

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

// diskFullSwitchover replaces a primary with a full disk by a switchover. It is used when only the primary is
// known to have all commits, because its sync rule is empty or stuck in a change.
func diskFullSwitchover(v View, primary *Member, reason string) Decision {
	v.Request = &Request{AllowSlotLoss: true, AllowCollationChange: true, Reason: reason + "; switching over"}
	if d := decideRequest(v, primary); d.Next != nil {
		d.Accepted = false // there was no operator request
		return d
	}
	return Decision{Waiting: reason + ", and no standby can take over yet"}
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
