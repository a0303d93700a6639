package ha

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// restoreGap is how many epochs, rule versions and timeline IDs are skipped after a store restore. Some may
// have been used since the snapshot by instances that are now unreachable.
const restoreGap = 100

// failoverAfterRestore starts the election of the member that an operator chose after a store restore.
func failoverAfterRestore(v View, to *Member) Decision {
	next := electionAfterRestore(v, to)
	next.Switchover = &model.Switchover{To: to.Incarnation, Released: true, Lossy: true} // From is unknown

	// A warning tells the history that checkRestoreTarget has compared all instances.
	severity := model.SeverityWarning
	if v.Request.AllowDataLoss || v.Request.OldPrimaryIsDead {
		severity = model.SeverityError
	}
	d := commit(v, next, severity, model.EventFailoverManual, to.Incarnation,
		"operator requested a failover to %s", to.Instance)
	d.Accepted = true
	return d
}

// newerRule returns the sync rule of an open primary if it is newer than the restored store's, or nil.
func newerRule(l *model.Leadership, obs *Observation) *model.SyncRule {
	own := obs.Local.Rule
	if l.Phase != model.Unknown || !obs.Primary || !obs.Open || own == nil || obs.Local.Promise > own.Epoch ||
		!(RuleVersion{Epoch: l.Epoch, Version: l.EffectiveRule().Version}).Older(*own) {
		return nil
	}
	return new(obs.SyncStandbys)
}

// provesNewerRule reports whether a primary with Report.NewerRule is the latest one. Any later election would
// have left it too few standbys for that rule, so it suffices that enough of them have reported streaming in
// its epoch since the restore. It resumes under the restored rule, which therefore must not be empty.
func provesNewerRule(v *View, primary *Member) bool {
	since := func(m *Member) bool { return m != nil && m.inContact() && m.Age < v.PhaseAge && !v.lost(m) }
	l, rule, epoch := &v.Leadership, primary.Report.NewerRule, primary.Report.HighestEpoch
	if rule == nil || rule.Acks == 0 || !since(primary) || highestEpoch(*v) > epoch ||
		l.UsesLease() || l.EffectiveRule().Acks == 0 {
		return false
	}
	streaming := 0
	for _, s := range primary.Report.Senders {
		m := v.member(s.Incarnation)
		if s.Streaming && s.Epoch == epoch && rule.HasStandby(s.Incarnation) && since(m) &&
			m.Report.Upstream == s.Incarnation.MemberName(epoch) {
			streaming++
		}
	}
	return streaming >= rule.Acks
}

// electionAfterRestore returns an election in which only to is a quorum; if it is serving, it will resume.
// The epoch exceeds every one that the store can have issued, not just those known to reachable members.
func electionAfterRestore(v View, to *Member) model.Leadership {
	l := v.Leadership
	next := clone(l)
	next.Epoch = max(max(l.Epoch, highestEpoch(v))+restoreGap, model.Epoch(l.Revision)*restoreGap)
	next.Phase, next.Primary, next.SteadyEpoch = model.Recruiting, "", l.Epoch // disregard earlier elections
	next.ColdStart = ""
	next.BeforeRequest = 0
	trustOnly(&next, to.Incarnation)
	adoptTimeline(&next, to)
	fence := model.TimelineRecord{
		Timeline: highestTimeline(v, next.History) + restoreGap,
		Epoch:    next.SteadyEpoch,
		Primary:  to.Incarnation,
		State:    model.TimelineForeign,
		Reason:   "store was restored; lower timeline IDs may be in use",
	}
	if to.Report.Primary { // no other instance has more WAL on its timeline
		fence.Parent = to.Report.End.Timeline
	}
	next.History, next.Switchover = append(next.History, fence), nil
	return next
}

// verifiedAfterRestore is [electionAfterRestore] for a member that the others have confirmed.
func verifiedAfterRestore(v View, to *Member) model.Leadership {
	next := electionAfterRestore(v, to)
	next.History[len(next.History)-1].Verified = true
	return next
}

// checkRestoreTarget returns an error if it is unsafe to make to the primary after a store restore. The store
// does not know the current primary. If that is another instance, it would keep acknowledging commits until
// it learned of the change, and they would be lost.
func checkRestoreTarget(v View, to *Member) *model.Error {
	if !to.inContact() || !hasData(to) || !to.Report.End.Known() {
		return model.Errorf(model.CodeRefused, "WAL position of %s is unknown: %s", to.Instance, to.status()).
			WithHint("if it has data, it is being started to determine the position; try again")
	}
	for i := range v.Members {
		m := &v.Members[i]
		data := hasData(m)
		serves := m.Report.Primary && m.Report.Open && m.Report.State == Running &&
			m.Report.End.Timeline >= to.Report.End.Timeline
		// A standby of to can appear to be ahead merely because its report is newer.
		follows := to.Report.Primary && to.Report.State == Running && m.Report.End.Timeline == to.Report.End.Timeline
		switch further := data && !follows && m.Report.End.Compare(to.Report.End) > 0; {
		case m == to || !m.inContact() && v.Request.OldPrimaryIsDead:
		case !m.inContact():
			return model.Errorf(model.CodeRefused,
				"%s is unreachable and may be the primary: it could keep acknowledging commits that would be lost",
				m.Instance).
				WithHint("wait for its host, or pass --old-primary-is-dead if you are certain that it is powered off; " +
					"commits that exist only there will be lost")
		case serves:
			return model.Errorf(model.CodeRefused,
				"%s is serving clients as a primary and would not stop in time", m.Instance).
				WithHint("keep it with --to %s, or stop PostgreSQL on %s first", m.Instance, m.Host)
		case data && !m.Report.End.Known() && !v.Request.AllowDataLoss:
			return model.Errorf(model.CodeRefused, "WAL position of %s is not known yet", m.Instance).
				WithHint("it is being started, unless it was just rewound; " +
					"try again, or ignore its data with --allow-data-loss")
		case further && !v.Request.AllowDataLoss:
			return model.Errorf(model.CodeRefused,
				"%s has more WAL than %s, possibly including acknowledged commits", m.Instance, to.Instance).
				WithHint("choose it with --to %s, or discard those commits with --allow-data-loss", m.Instance)
		}
	}
	return nil
}

// hasData reports whether m has a usable data directory, as far as is known.
func hasData(m *Member) bool {
	return m.Report.IncarnationLost == "" && m.Report.State != Absent && m.Report.State != Initializing
}

// trustOnly makes the incarnation the only election quorum until it has confirmed the restored sync rule
// again. The rule actually in effect may have changed since the snapshot.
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

// adoptTimeline marks to's timeline as steady in a restored history, adding it if to is a primary.
func adoptTimeline(l *model.Leadership, to *Member) {
	t := to.Report.End.Timeline
	at := slices.IndexFunc(l.History, func(r model.TimelineRecord) bool { return r.Timeline == t })
	if at < 0 && to.Report.Primary && t > 0 {
		at = len(l.History)
		l.History = append(l.History, model.TimelineRecord{
			Timeline: t,
			Epoch:    l.SteadyEpoch,
			Primary:  to.Incarnation,
			Reason:   "primary at the time of the store restore",
		})
	}
	if at >= 0 {
		r := &l.History[at]
		r.State, r.Parent, r.Switch = model.TimelineSteady, to.Report.Parent.Timeline, to.Report.Parent.End
	}
}

// actUnknown leaves a running instance alone; a primary keeps serving and confirms its sync rule. A stopped
// instance is started as a closed standby so that the operator can see its WAL position.
func actUnknown(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	if s.State == Down && v.Local.RewindEpoch == 0 {
		return []Step{{Action: Start, Standby: true, Reason: "determining the WAL position after a store restore"}}
	}
	if s.State == Running && s.Primary && s.Open && l.Primary == v.Self.Incarnation && s.Confirmed == nil &&
		v.Local.Rule != nil && v.Local.Rule.Epoch == l.Epoch && v.Local.Rule.Version <= l.EffectiveRule().Version {
		rule, joint := l.EffectiveRule(), JointRule(ElectionRule(&l), l.EffectiveRule())
		return []Step{{Action: Confirm, Epoch: l.Epoch, Rule: &rule, Joint: &joint, Reason: "store was restored"}}
	}
	return nil
}

// NewerThan reports whether the incarnation may be in use in an epoch that the given Leadership has
// forgotten. A promise alone does not count in the steady phase, because the primary has since proven that
// the election had no result.
func (l Local) NewerThan(leadership *model.Leadership) bool {
	return l.Rule != nil && l.Rule.Epoch > leadership.Epoch ||
		l.Promise > leadership.Epoch && leadership.Phase != model.Steady
}
