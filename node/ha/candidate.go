package ha

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// Rank is where a position counts in an election: a timeline that never became steady counts as the
// point where it left its parent, since nothing on it was acknowledged, and the record of a failed
// promotion must not win again for ever.
func Rank(l *model.Leadership, p model.Position, parent model.TimelineSwitch) model.Position {
	for range l.History { // a failed promotion may have begun on the timeline of another
		record, known := l.Record(p.Timeline)
		if !known || record.State == model.TimelineSteady || parent.Timeline == 0 || planted.OrderByTimeline.On() {
			return p
		}
		p = model.Position{Timeline: parent.Timeline, LSN: min(parent.End, p.LSN)}
		record, _ = l.Record(p.Timeline)
		parent = model.TimelineSwitch{Timeline: record.Parent, End: record.Switch}
	}
	return p
}

// election is what a choice among recruits goes by.
type election struct {
	leadership model.Leadership
	recruits   []*Member
	requested  model.Incarnation // whom an operator asked for
	failed     model.Incarnation // who failed last
	dataCenter string            // the old leader's data center
	version    string            // of its PostgreSQL; "": not known
}

func newElection(v View, recruits []*Member) *election {
	e := &election{leadership: v.Leadership, recruits: recruits, failed: v.Leadership.Rule.Primary}
	if chosen, ok := e.leadership.Chosen(); ok {
		e.failed = chosen
	}
	if planted.FailedPromotionRepeats.On() {
		e.failed = ""
	}
	if p := e.leadership.Switchover; p != nil {
		e.requested = p.To
	}
	if old := v.member(e.leadership.Rule.Primary); old != nil {
		e.dataCenter, e.version = old.DataCenter, old.Report.Version
	}
	return e
}

func (e *election) rank(m *Member) model.Position {
	return Rank(&e.leadership, m.Report.Promise.Position, m.Report.Parent)
}

// split tells the furthest recruits from the others. Positions are ordered by timeline and LSN from the data alone.
func (e *election) split() (furthest, others []*Member) {
	most := slices.MaxFunc(e.recruits, func(a, b *Member) int { return e.rank(a).Compare(e.rank(b)) })
	for _, m := range e.recruits {
		if e.rank(m).Compare(e.rank(most)) == 0 || planted.ChosenBeforeCaughtUp.On() {
			furthest = append(furthest, m)
		} else {
			others = append(others, m)
		}
	}
	return furthest, others
}

// candidates are those who may lead, the best first; why says what keeps one from it.
func (e *election) candidates(members []*Member) (eligible []*Member, reason string) {
	for _, m := range members {
		if blocker := m.promotionBlocker(); blocker != "" && m.Incarnation != e.requested {
			reason = cmp.Or(reason, m.Instance+" is the furthest and must not lead: "+blocker)
		} else {
			eligible = append(eligible, m)
		}
	}
	slices.SortFunc(eligible, e.compare)
	return eligible, reason
}

// chooseCandidate picks the furthest recruit; what breaks ties is only preference.
func chooseCandidate(v View, recruits []*Member) (best *Member, waiting string) {
	l := v.Leadership
	if p := l.Switchover; p != nil && p.Lossy {
		for _, m := range recruits {
			if m.Incarnation == p.To {
				return m, ""
			}
		}
		return nil, "waits for the pledge of " + v.nameOf(p.To)
	}
	if len(recruits) == 0 {
		if at := slices.IndexFunc(v.Members, func(m Member) bool { return m.rolledBack() }); at >= 0 {
			return nil, "an older state of " + v.Members[at].Instance + " was put back; pgctl failover NAME --to INSTANCE --allow-data-loss accepts that"
		}
		return nil, cmp.Or(unregisteredReason(v), "nobody has pledged yet")
	}
	e := newElection(v, recruits)
	furthest, _ := e.split()
	eligible, reason := e.candidates(furthest)
	switch {
	case len(eligible) == 0:
		return nil, reason + "; another that has as much, or pgctl failover NAME --to INSTANCE, would end that"
	case l.Mode == model.Lease && exceedsMaximumLag(v, eligible[0]):
		return nil, eligible[0].Instance + " lags behind the old leader by more than maximum_lag_on_failover, or by an unknown amount"
	}
	return eligible[0], ""
}

// compare orders members of equal rank: the one a switchover asked for, not one whose promotion just failed, not one that is
// being removed (it leads only when nobody else has its log and can be promoted), not the leader that just failed, one without
// a handicap, the least left to replay, and then by what is declared.
func (e *election) compare(a, b *Member) int {
	left := func(m *Member) uint64 {
		return uint64(max(m.Report.Promise.Position.LSN, m.Report.Replayed) - m.Report.Replayed)
	}
	return cmp.Or(
		trueFirst(a.Incarnation == e.requested, b.Incarnation == e.requested),
		trueFirst(a.Incarnation != lastFailedCandidate(&e.leadership), b.Incarnation != lastFailedCandidate(&e.leadership)),
		trueFirst(!a.Leaving, !b.Leaving),
		trueFirst(a.Incarnation != e.failed, b.Incarnation != e.failed),
		trueFirst(a.impairment(e.version) == "", b.impairment(e.version) == ""),
		cmp.Compare(left(a), left(b)),
		e.compareBySpec(a, b),
	)
}

// compareBySpec orders by the declared priority, a declared data center, that of the old leader, the name.
func (e *election) compareBySpec(a, b *Member) int {
	return cmp.Or(
		cmp.Compare(b.Tags.Priority, a.Tags.Priority),
		trueFirst(!a.Misplaced, !b.Misplaced),
		trueFirst(a.DataCenter == e.dataCenter, b.DataCenter == e.dataCenter),
		cmp.Compare(a.Instance, b.Instance),
	)
}

// switchoverCandidate is who takes over in a switchover that names nobody, or nil: one that commits wait for, if possible. Another minor
// version is no handicap here: that is how an upgrade rolls.
func switchoverCandidate(v View, primary *Member) (candidate *Member) {
	e, rule := newElection(v, nil), v.Leadership.Rule
	better := func(a, b *Member) bool {
		return cmp.Or(
			trueFirst(rule.HasStandby(a.Incarnation), rule.HasStandby(b.Incarnation)),
			trueFirst(!a.Report.SortsOtherwise, !b.Report.SortsOtherwise),
			e.compareBySpec(a, b),
		) < 0
	}
	for i := range v.Members {
		if m := &v.Members[i]; m != primary && switchoverBlocker(v, primary, m) == "" && (candidate == nil || better(m, candidate)) {
			candidate = m
		}
	}
	return candidate
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// exceedsMaximumLag holds a candidate of a lease cluster against maximum_lag_on_failover; an unknown lag
// is too much. Whoever led, or stopped in an orderly way and was followed to its end, lags by nothing.
func exceedsMaximumLag(v View, m *Member) bool {
	l := v.Leadership
	if m.Incarnation == l.Rule.Primary {
		return false
	}
	end := m.Report.PrimaryEnd
	if p := l.Switchover; p != nil && p.StoppedAt.Known() {
		end = p.StoppedAt.LSN
	}
	for i := range v.Members {
		end = max(end, v.Members[i].Report.PrimaryEnd)
	}
	if old := v.member(l.Rule.Primary); old != nil && old.Report.Promise != nil && old.Report.Promise.Epoch == l.Epoch {
		end = max(end, old.Report.Promise.Position.LSN) // it says itself how far it was
	}
	own := m.Report.Promise.Position.LSN
	return end == 0 || v.Declared.MaximumLag > 0 && end > own && int64(end-own) > v.Declared.MaximumLag
}
