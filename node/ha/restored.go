package ha

import (
	"slices"

	"github.com/pgctl/pgctl/node/model"
)

// restoreGap is how many epochs, versions of a rule and timelines a restored store leaves out: there may have been some since it was
// saved, and who knows of them may be silent now.
const restoreGap = 100

// failoverAfterRestore has a member lead a cluster whose store was restored, because an operator says so.
func failoverAfterRestore(v View, to *Member) Decision {
	next := electionAfterRestore(v, to)
	next.Switchover = &model.Switchover{To: to.Incarnation, Released: true, Lossy: true} // who led is not known
	d := commit(v, next, model.SeverityError, "failover.byhand", to.Incarnation, "an operator decided that %s leads", to.Instance)
	d.Done = true
	return d
}

// newerRule is the rule of a leader that serves, if that is newer than what a restored store knows; otherwise nil.
func newerRule(l *model.Leadership, obs *Observed) *model.SyncRule {
	own := obs.Local.Rule
	if l.Phase != model.Unknown || !obs.Primary || !obs.Open || own == nil || obs.Local.Promise > own.Epoch ||
		!(RuleMark{Epoch: l.Epoch, Version: l.EffectiveRule().Version}).Older(*own) {
		return nil
	}
	return new(obs.Names)
}

// provesNewerRule says whether such a leader is the newest. Every later election would have taken so many members from it that too
// few were left for its commits, and enough of them have said since the restore that they stream under its epoch's name. Its
// commits are to wait by the saved rule at first, so that has to ask for somebody.
func provesNewerRule(v *View, primary *Member) bool {
	since := func(m *Member) bool { return m != nil && m.inContact() && m.Age < v.PhaseAge && !v.lost(m) }
	l, rule, epoch := &v.Leadership, primary.Report.Ahead, primary.Report.Promised
	if rule == nil || rule.Acks == 0 || !since(primary) || highestEpoch(*v) > epoch || l.UsesLease() || l.EffectiveRule().Acks == 0 {
		return false
	}
	streaming := 0
	for _, s := range primary.Report.Senders {
		if m := v.member(s.Incarnation); s.Streaming && s.Epoch == epoch && rule.HasStandby(s.Incarnation) && since(m) && m.Report.Upstream == s.Incarnation.MemberName(epoch) {
			streaming++
		}
	}
	return streaming >= rule.Acks
}

// electionAfterRestore is an election of a restored cluster in which only this member is enough; if it serves, it resumes. Its epoch is above all
// that this store ever gave out, not only above those that somebody in contact has heard of.
func electionAfterRestore(v View, to *Member) model.Leadership {
	l := v.Leadership
	next := clone(l)
	next.Epoch = max(max(l.Epoch, highestEpoch(v))+restoreGap, model.Epoch(l.Revision)*restoreGap)
	next.Phase, next.Primary, next.SteadyEpoch = model.Recruiting, "", l.Epoch // whoever was chosen before
	trustOnly(&next, to.Incarnation)
	adoptTimeline(&next, to)
	fence := model.TimelineRecord{
		Timeline: highestTimeline(v, next.History) + restoreGap, Epoch: next.SteadyEpoch, Primary: to.Incarnation, State: model.TimelineForeign,
		Reason: "the store was restored, and may have given out any number below",
	}
	if to.Report.Primary { // nobody else has more on that one
		fence.Parent = to.Report.End.Timeline
	}
	next.History, next.Switchover = append(next.History, fence), nil
	return next
}

// checkRestoreTarget says why an instance may not be made the leader of a restored cluster, or nil. The store does not know who led
// last: whoever does, and is not heard, or does not hear in time that another one was chosen, would go on acknowledging commits
// that nobody will see.
func checkRestoreTarget(v View, to *Member) *model.Error {
	if !to.inContact() || !hasData(to) || !to.Report.End.Known() {
		return model.Errorf(model.CodeRefused, "where the log of %s ends is not known: %s", to.Instance, to.status()).
			WithHint("it is started for that, if it has data: try again")
	}
	for i := range v.Members {
		m := &v.Members[i]
		data := hasData(m)
		serves := m.Report.Primary && m.Report.Open && m.Report.State == Running && m.Report.End.Timeline >= to.Report.End.Timeline
		follows := to.Report.Primary && to.Report.State == Running && m.Report.End.Timeline == to.Report.End.Timeline // and was heard later
		switch further := data && !follows && m.Report.End.Compare(to.Report.End) > 0; {
		case m == to || !m.inContact() && v.Request.OldDead:
		case !m.inContact():
			return model.Errorf(model.CodeRefused, "%s is not heard, and may be the leader: it may go on acknowledging commits that nobody will see", m.Instance).
				WithHint("wait for its host; or, if it is dead for certain, its power off, say: --old-leader-is-dead. Commits that only it has are missing then")
		case serves:
			return model.Errorf(model.CodeRefused, "%s serves clients, and would go on until it hears of that", m.Instance).
				WithHint("let it lead: --to %s; or stop its PostgreSQL on %s first", m.Instance, m.Host)
		case data && !m.Report.End.Known() && !v.Request.Lossy:
			return model.Errorf(model.CodeRefused, "where the log of %s ends is not known yet", m.Instance).
				WithHint("it is being started for that, unless it was just rewound: try again; or give up what it has with --allow-data-loss")
		case further && !v.Request.Lossy:
			return model.Errorf(model.CodeRefused, "%s has more than %s: perhaps commits that were acknowledged", m.Instance, to.Instance).
				WithHint("let it lead: --to %s; or give them up with --allow-data-loss", m.Instance)
		}
	}
	return nil
}

// hasData says whether a member has data that could be led with, as far as is known.
func hasData(m *Member) bool {
	return m.Report.IncarnationLost == "" && m.Report.State != Absent && m.Report.State != Making
}

// trustOnly makes a life the only one that is known to have every acknowledged commit, until it has confirmed the saved rule
// once more: what commits wait for may have changed since that was saved.
func trustOnly(l *model.Leadership, incarnation model.Incarnation) {
	saved, itself := l.EffectiveRule(), func(s model.Incarnation) bool { return s == incarnation }
	rule := model.SyncRule{Primary: incarnation, Acks: saved.Acks, Version: nextVersion(l) + restoreGap}
	if l.Rule, l.NextRule, l.Joint = rule, nil, nil; saved.Acks == 0 {
		return
	}
	rule.Standbys = slices.DeleteFunc(union(saved.Standbys, []model.Incarnation{saved.Primary}), itself)
	rule.Lost = slices.DeleteFunc(slices.Clone(saved.Lost), itself)
	next, joint := rule, rule
	joint.Acks = 0
	l.Rule, l.NextRule, l.Joint = rule, &next, &joint
}

// adoptTimeline makes the timeline of whoever is to lead right in a restored history, whatever it was when that was saved.
func adoptTimeline(l *model.Leadership, to *Member) {
	t := to.Report.End.Timeline
	at := slices.IndexFunc(l.History, func(r model.TimelineRecord) bool { return r.Timeline == t })
	if at < 0 && to.Report.Primary && t > 0 {
		at = len(l.History)
		l.History = append(l.History, model.TimelineRecord{Timeline: t, Epoch: l.SteadyEpoch, Primary: to.Incarnation, Reason: "it led when the store was restored"})
	}
	if at >= 0 {
		r := &l.History[at]
		r.State, r.Parent, r.Switch = model.TimelineSteady, to.Report.Parent.Timeline, to.Report.Parent.End
	}
}

// actUnknown leaves a running server as it is: leaders serve on, and confirm their own rule. One that is down is started closed,
// so that people see where its log ends.
func actUnknown(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	if s.State == Down && v.Local.Rewinding == 0 {
		return []Step{{Do: Start, Standby: true, Why: "the store was restored, and where its log ends is to be seen"}}
	}
	if s.State == Running && s.Primary && s.Open && l.Primary == v.Self.Incarnation && s.Confirmed == nil &&
		v.Local.Rule != nil && v.Local.Rule.Epoch == l.Epoch && v.Local.Rule.Version <= l.EffectiveRule().Version {
		rule, joint := l.EffectiveRule(), Joint(Binding(&l), l.EffectiveRule())
		return []Step{{Do: Confirm, Epoch: l.Epoch, Rule: &rule, Joint: &joint, Why: "the store was restored"}}
	}
	return nil
}

// Beyond says whether a life that the store does not name may be what applications work with, in an epoch that the store has
// forgotten. A mere pledge does not count beside a steady leader: that has proven since that nothing came of the election.
func (l Local) Beyond(of *model.Leadership) bool {
	return l.Rule != nil && l.Rule.Epoch > of.Epoch || l.Promise > of.Epoch && of.Phase != model.Steady
}
