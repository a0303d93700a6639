package ha

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// An instance that has missed a comparison may return with commits that the new primary lacks. It is then neither
// rewound nor replaced, but stays as it is until an operator has decided.

// AcknowledgedWAL returns how far a primary's WAL has the acknowledgements that its commits need, or an unknown
// position. asynchronous tells whether synchronous_standby_names is empty.
func (o *Observation) AcknowledgedWAL(asynchronous bool) model.Position {
	if !o.Primary || o.Local.Rule == nil {
		return model.Position{}
	}
	if asynchronous && o.Open {
		return o.End
	}

	var flushed []model.LSN
	for _, s := range o.Senders {
		if s.Epoch == o.Local.Rule.Epoch && s.Streaming && o.SyncStandbys.HasStandby(s.Incarnation) {
			flushed = append(flushed, s.Flushed)
		}
	}
	acks := o.SyncStandbys.Acks
	if acks == 0 || len(flushed) < acks {
		return model.Position{}
	}
	slices.Sort(flushed)
	return model.Position{Timeline: o.End.Timeline, LSN: flushed[len(flushed)-acks]}
}

// acknowledged returns how far the instance knows its commits to have been acknowledged.
func (v *InstanceView) acknowledged() model.Position {
	return later(v.Local.Acknowledged, v.Postgres.Acknowledged)
}

// abandoned is WAL of a standby that lies beyond the fork of a later timeline.
type abandoned struct {
	by   model.TimelineRecord // the first steady timeline without it
	fork model.Position
	end  model.Position
}

// abandonedWAL returns the WAL of the instance that was left behind by an election in which it could not be compared.
func abandonedWAL(v *InstanceView) (a abandoned, found bool) {
	l, s := &v.Leadership, &v.Postgres
	if s.State != Running || s.Primary || v.Local.RewindEpoch != 0 || l.Phase == model.Unknown {
		return a, false
	}

	a.end = model.Position{Timeline: s.Timeline, LSN: s.Replayed}
	if s.Delayed {
		a.end = later(a.end, s.Position)
	}
	a.end = Rank(l, a.end, s.History.Parent())
	if own, _ := l.Record(a.end.Timeline); own.State != model.TimelineSteady || !v.Local.AcceptsTimeline(l, s.Timeline) {
		return a, false // it was promoted outside pgctl, or is on a forgotten timeline
	}

	at := slices.IndexFunc(l.History, func(r model.TimelineRecord) bool {
		return r.State == model.TimelineSteady && r.Timeline > a.end.Timeline
	})
	if at < 0 || l.History[at].Comparison == nil || dataLossAccepted(l, a.end.Timeline) {
		return a, false
	}

	a.by = l.History[at]
	a.fork = Rank(l, model.Position{Timeline: a.by.Parent, LSN: a.by.Switch}, parentOf(l, a.by.Parent))
	return a, a.end.Compare(a.fork) > 0
}

// parentOf returns where timeline t forked, according to the store.
func parentOf(l *model.Leadership, t model.Timeline) model.TimelineSwitch {
	record, _ := l.Record(t)
	return model.TimelineSwitch{Timeline: record.Parent, End: record.Switch}
}

// missingWAL returns the WAL of the instance that the primary lacks only because hosts went back in time, or nil. That
// is proven if the former primary had it acknowledged, or returned without it.
func missingWAL(v *InstanceView) *model.MissingWAL {
	if onForgottenTimeline(v) {
		s := &v.Postgres
		end := model.Position{Timeline: s.Timeline, LSN: s.Replayed}
		return &model.MissingWAL{Instance: v.Self.Name, From: s.History.Parent().End, To: end}
	}

	a, found := abandonedWAL(v)
	if !found {
		return nil
	}
	wasAcknowledged := a.by.Mode == model.Quorum && v.acknowledged().Compare(a.fork) > 0
	formerEnd := a.by.Comparison.FormerEnd
	if wasAcknowledged || formerEnd != 0 && a.end.Compare(model.Position{Timeline: a.fork.Timeline, LSN: formerEnd}) > 0 {
		return &model.MissingWAL{Instance: v.Self.Name, From: a.fork.LSN, To: a.end}
	}
	return nil
}

// onForgottenTimeline reports whether pgctl has directed the instance to a timeline that the store does not know, or
// has allocated again. The store was then reverted together with the hosts of a comparison that the instance missed.
func onForgottenTimeline(v *InstanceView) bool {
	l, s := &v.Leadership, &v.Postgres
	if s.State != Running || s.Primary || s.Timeline > v.Local.MaxTimeline || l.Phase == model.Unknown {
		return false
	}

	record, known := l.Record(s.Timeline)
	if known && (record.State != model.TimelineSteady || record.Switch == 0 || record.Switch == s.History.Parent().End) {
		return false
	}
	missed := func(r model.TimelineRecord) bool {
		return r.Comparison != nil && slices.Contains(r.Comparison.Absent, v.Self.Name) && r.State == model.TimelineSteady
	}
	at := slices.IndexFunc(l.History, missed)
	return at >= 0 && s.Timeline >= l.History[0].Timeline && !dataLossAccepted(l, l.History[at].Timeline)
}

// mayHoldLostCommits reports whether a standby has abandoned WAL of which nobody can tell whether it was acknowledged,
// because the former primary was absent too, or because the store may have forgotten that its timeline was served.
func mayHoldLostCommits(v *InstanceView) bool {
	if onUnsettledTimeline(v) {
		return true
	}

	a, found := abandonedWAL(v)
	former, _ := v.Leadership.Record(a.end.Timeline)
	return found && a.by.Mode == model.Quorum && a.by.Comparison.FormerEnd == 0 && former.Primary != v.Self.Incarnation
}

// onUnsettledTimeline reports whether a standby is on a timeline that never became steady as far as the store knows,
// and that an election among restarted hosts has left behind. The store may have gone back with those hosts.
func onUnsettledTimeline(v *InstanceView) bool {
	l, s := &v.Leadership, &v.Postgres
	own, _ := l.Record(s.Timeline)
	if s.State != Running || s.Primary || v.Local.RewindEpoch != 0 || own.State == model.TimelineSteady {
		return false
	}
	return len(l.History) > 0 && s.Timeline > l.History[0].Timeline &&
		slices.ContainsFunc(l.History, func(r model.TimelineRecord) bool {
			return r.Comparison != nil && r.State == model.TimelineSteady && r.Timeline > s.Timeline
		})
}

// recordMissing corrects the record of the timeline that lacks the commits which a member has returned with.
func recordMissing(v View) (d Decision, due bool) {
	for i := range v.Members {
		m := &v.Members[i]
		if m.Report.Missing == nil || !m.inContact() || !m.Report.Stored.Known() {
			continue
		}

		at := missedBy(&v.Leadership, m)
		if at < 0 || v.Leadership.History[at].Missing != nil {
			continue
		}
		next := clone(v.Leadership)
		next.History[at].Missing = m.Report.Missing
		return commit(v, next, model.SeverityError, model.EventRevertMissing, m.Incarnation,
			"%s has returned with WAL that the primary lacks, %s; hosts have gone back in time, and lost commits",
			m.Instance, m.Report.Missing), true
	}
	return d, false
}

// missedBy returns the index in l.History of the timeline whose comparison would have found the missing WAL of m,
// or -1.
func missedBy(l *model.Leadership, m *Member) int {
	missed := -1
	for i, r := range l.History {
		switch {
		case r.State != model.TimelineSteady || r.Comparison == nil:
		case r.Switch == m.Report.Missing.From:
			return i
		case slices.Contains(r.Comparison.Absent, m.Instance): // m may be on a timeline that the store has forgotten
			missed = i
		}
	}
	return missed
}

// returnToFork handles the request to abandon a working primary for a member that has the commits which it lacks. asked
// is false for any other failover.
func returnToFork(v View) (d Decision, asked bool) {
	l, r := &v.Leadership, v.Request
	to := v.member(r.To)
	if to == nil || !to.inContact() || to.Report.Missing == nil {
		return d, false
	}
	if !r.AllowDataLoss {
		return Decision{Rejection: model.Errorf(model.CodeRefused,
			"the history of %s forks at %s; all that %s has committed since would be lost",
			to.Instance, to.Report.Missing.From, v.nameOf(l.Primary)).
			WithHint("pass --allow-data-loss to proceed anyway")}, true
	}

	p := &model.Switchover{From: l.Primary, To: r.To, Released: true, Lossy: true, Fence: !r.OldPrimaryIsDead}
	next := recruitingFor(v, p)
	d = commit(v, next, model.SeverityError, model.EventFailoverManual, r.To,
		"operator requested a failover to %s, whose history has forked", to.Instance)
	d.Accepted = true
	return d, true
}

// forkWaitReason returns why the primary that returnToFork deposes may still commit, or "".
func forkWaitReason(v *View, recruits IncarnationSet) string {
	l := &v.Leadership
	if l.Switchover == nil || !l.Switchover.Fence || oldPrimaryStopped(*v) || hasElectionQuorum(l, recruits) {
		return ""
	}
	return "waiting for " + v.nameOf(l.Rule.Primary) + " to stop"
}
