package ha

import "github.com/pgctl/pgctl/node/model"

// runningDiskFull says whether a leader is as it should be, but has no room to write to.
func runningDiskFull(primary *Member) bool {
	if primary == nil || !primary.inContact() {
		return false
	}
	r := primary.Report
	return r.DiskFull && r.Failed == "" && r.IncarnationLost == "" && r.Primary && r.State == Running
}

// ruleChangeStuck says whether a leader without room complains instead of confirming a change of its rule: it may never write the new
// names. One that can is waited for, since an election does not depend on a last checkpoint that needs room, too.
func ruleChangeStuck(l *model.Leadership, primary *Member) bool {
	if l.NextRule == nil || !runningDiskFull(primary) || primary.Report.Detail == "" {
		return false
	}
	c := primary.Report.Confirmed
	return c == nil || c.Epoch != l.Epoch || c.Version != l.NextRule.Version
}

// diskFullSwitchover lets a leader without room be replaced in an orderly way, by a switchover: its commits wait for nobody, or by a
// rule whose change it cannot finish, so only it is known to have all of them.
func diskFullSwitchover(v View, primary *Member, reason string) Decision {
	v.Request = &Request{Why: reason + "; it hands over"}
	if d := decideRequest(v, primary); d.Next != nil {
		d.Done = false // nobody asked
		return d
	}
	return Decision{Waiting: reason + ", and nobody can take over from it yet"}
}

// diskFullFailoverPending says whether others are about to take over from a leader without room, which then does not resume.
func diskFullFailoverPending(v *View, old *Member) bool {
	_, enough := canRecruit(*v)
	return old.Report.DiskFull && v.PhaseAge < PromotionStall && enough && hasCandidate(v, old)
}

// readOnlyFallback says whether a leader without room, that nobody can replace, comes back from a crash as a standby of nobody. A
// primary needs room to end its recovery, a standby none: it can be read until there is some. What it shows was acknowledged,
// since its commits waited for nobody.
func readOnlyFallback(v *InstanceView) bool {
	l := &v.Leadership
	return v.Server.DiskFull && l.Serving && !l.UsesLease() && l.Rule.Acks == 0 && l.EffectiveRule().Acks == 0
}
