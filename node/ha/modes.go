package ha

import (
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// changeMode ties reads to a lease or frees them, and takes a cluster from quorum to lease or back, one commit after the other. To lease: the empty
// rule is confirmed first, then the leader has to hold a lease, and be guarded, before time protects what
// the rule did. To quorum: the mode at once, since a rule of nobody lets only this leader lead; it grows then.
func changeMode(v View, primary *Member) (Decision, bool) {
	l, wanted := v.Leadership, v.Declared.Mode
	next := clone(l)
	switch r := primary.Report; {
	case v.Declared.ReadFencing != l.ReadFencing:
		next.ReadFencing = v.Declared.ReadFencing
		if !next.ReadFencing {
			return commit(v, next, model.SeverityInfo, "reads.free", l.Primary, "reads are no longer tied to a lease"), true
		}
		return commit(v, next, model.SeverityInfo, "reads.fenced", l.Primary, "reads are tied to a lease: %s serves only while it holds one", primary.Instance), true
	case wanted == "" || wanted == l.Mode && l.NextMode == "":
		return Decision{}, false
	case wanted == l.Mode:
		next.NextMode = ""
		return commit(v, next, model.SeverityInfo, "mode.kept", l.Primary, "the cluster stays in %s mode", l.Mode), true
	case !primary.inContact() || !r.Primary || r.Epoch != l.Epoch || (l.NextRule != nil || l.Rule.Acks > 0) && !planted.ModesInOtherOrder.On():
		return Decision{}, false // the rule is taken back first
	case wanted == model.Quorum:
		next.Mode, next.NextMode = model.Quorum, ""
		return commit(v, next, model.SeverityInfo, "mode.changed", l.Primary, "commits are protected by standbys from now on, as soon as they have joined"), true
	case l.NextMode == "":
		next.NextMode = model.Lease
		return commit(v, next, model.SeverityInfo, "mode.requested", l.Primary, "%s is to lead by a lease", primary.Instance), true
	case !r.Leased:
		return Decision{Waiting: primary.Instance + " has no lease yet; without one it keeps its mode"}, true
	case r.Guarded && !r.Armed:
		return Decision{Waiting: primary.Instance + " has a lease, and no guard that would stop it at its end"}, true
	}
	next.Mode, next.NextMode = model.Lease, ""
	return commit(v, next, model.SeverityWarning, "mode.changed", l.Primary, "commits wait for nobody; %s leads by a lease", primary.Instance), true
}

// checkMode holds that the mode changes only while nobody's acknowledgement is waited for, and to lease only
// with a leader that holds one.
func checkMode(v View, next model.Leadership) string {
	old := v.Leadership
	if next.Mode == old.Mode {
		return ""
	}
	primary := v.member(old.Primary)
	switch {
	case old.Phase != model.Steady || next.Phase != model.Steady || next.Epoch != old.Epoch:
		return "the mode changes during an election"
	case planted.ModesInOtherOrder.On():
		return ""
	case old.NextRule != nil || next.NextRule != nil || old.Rule.Acks != 0 || !sameRule(old.Rule, next.Rule):
		return "the mode changes while commits wait for somebody"
	case next.Mode == model.Lease && (primary == nil || !primary.inContact() || !primary.Report.Leased || old.NextMode != model.Lease):
		return "a leader without a lease would lead by one"
	}
	return ""
}

// desiredRule makes of those who could be waited for the ones that should be, and how many of them. Across data
// centers that is half of those elsewhere, rounded up; when they are all gone anybody, or with strict nobody:
// then commits wait.
func desiredRule(v View, primary *Member, eligible []model.Incarnation) (wanted []model.Incarnation, acks int) {
	wanted, acks = eligible, v.Declared.Acks
	if remote := v.remote(primary, eligible); v.Declared.Across && (len(remote) > 0 || v.Declared.Strict) {
		wanted, acks = remote, (len(remote)+1)/2
	}
	if v.Declared.Strict {
		return wanted, v.Declared.Acks
	}
	return wanted, min(acks, len(wanted))
}

// remote are those of the lives that are in another data center than the leader.
func (v *View) remote(primary *Member, incarnations []model.Incarnation) []model.Incarnation {
	return slices.DeleteFunc(slices.Clone(incarnations), func(l model.Incarnation) bool {
		m := v.member(l)
		return m == nil || m.DataCenter == primary.DataCenter
	})
}

// spansDataCenters says whether the standbys in the leader's data center are too few for a commit by themselves.
func (v *View) spansDataCenters(primary *Member, r model.SyncRule) bool {
	return r.Acks > len(r.Standbys)-len(v.remote(primary, r.Standbys))
}

// warnFallback says that no other data center is reached any more, although that was asked for.
func warnFallback(d *Decision, v View, primary *Member, rule model.SyncRule) {
	if v.Declared.Across && !v.spansDataCenters(primary, rule) && v.Leadership.Mode == model.Quorum {
		d.Events = append(d.Events, event(v, model.SeverityError, "durability.fallback", primary.Incarnation,
			"no standby in another data center is left to wait for: a disaster in that of %s would lose commits", primary.Instance))
	}
}
