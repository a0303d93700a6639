package ha

import "github.com/pgctl/pgctl/node/model"

// cramped says whether a leader is as it should be, but has no room to write to.
func cramped(leader *Member) bool {
	if leader == nil || !leader.fresh() {
		return false
	}
	r := leader.Report
	return r.DiskFull && r.Failed == "" && r.IncarnationLost == "" && r.Primary && r.State == Running
}

// wedged says whether a leader without room complains instead of confirming a change of its rule: it may never write the new
// names. One that can is waited for, since an election does not depend on a last checkpoint that needs room, too.
func wedged(l *model.Leadership, leader *Member) bool {
	if l.NextRule == nil || !cramped(leader) || leader.Report.Detail == "" {
		return false
	}
	c := leader.Report.Confirmed
	return c == nil || c.Epoch != l.Epoch || c.Version != l.NextRule.Version
}

// handOff lets a leader without room be replaced in an orderly way, by a switchover: its commits wait for nobody, or by a
// rule whose change it cannot finish, so only it is known to have all of them.
func handOff(v View, leader *Member, why string) Decision {
	v.Request = &Request{Why: why + "; it hands over"}
	if d := decideRequest(v, leader); d.Next != nil {
		d.Done = false // nobody asked
		return d
	}
	return Decision{Waiting: why + ", and nobody can take over from it yet"}
}

// relieved says whether others are about to take over from a leader without room, which then does not resume.
func relieved(v *View, old *Member) bool {
	_, enough := canRecruit(*v)
	return old.Report.DiskFull && v.PhaseAge < PromotionStall && enough && heir(v, old)
}

// onlyReads says whether a leader without room, that nobody can replace, comes back from a crash as a standby of nobody. A
// primary needs room to end its recovery, a standby none: it can be read until there is some. What it shows was acknowledged,
// since its commits waited for nobody.
func onlyReads(v *InstanceView) bool {
	l := &v.Leadership
	return v.Server.DiskFull && l.Serving && !l.UsesLease() && l.Rule.Acks == 0 && l.EffectiveRule().Acks == 0
}
