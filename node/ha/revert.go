package ha

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// recordRevert commits what the members and repositories show about copies that have gone back in time. It thereby
// outlasts this Raft leader, and status can tell it.
func recordRevert(v View) (d Decision, changed bool) {
	l := &v.Leadership
	accepted := l.Switchover != nil && l.Switchover.Lossy
	if l.Phase != model.Recruiting && l.Phase != model.Unknown || directSwitchover(l) || accepted {
		return d, false
	}
	if v.Request != nil && l.Revert != nil { // the operator has decided on what is recorded
		return d, false
	}

	found := findRevert(v)
	if found.Equal(l.Revert) {
		return d, false
	}

	next := clone(*l)
	next.Revert = found
	severity := model.SeverityInfo
	if found != nil && (found.Archive.Known() || len(found.Ahead) > 0) {
		severity = model.SeverityError
	}
	d = commit(v, next, severity, model.EventComparisonChanged, "", "%s", v.summarize(found))
	for i := range v.Members {
		m := &v.Members[i]
		c, reverted := found.Instance(m.Incarnation)
		if _, known := l.Revert.Instance(m.Incarnation); reverted && !known {
			d.Events = append(d.Events, event(v, model.SeverityError, model.EventRevertInstance, m.Incarnation,
				"%s has gone back in time: its WAL ends at %s, but had reached %s", m.Instance, c.End, c.Had))
		}
	}
	return d, true
}

func (v *View) summarize(r *model.Revert) string {
	switch {
	case r == nil:
		return "no copy is known to be ahead of the instances any more"
	case r.Archive.Known():
		return fmt.Sprintf("the repository has WAL up to %s, which no instance has", r.Archive)
	case len(r.Ahead) > 0:
		return fmt.Sprintf("%s has WAL up to %s, which %s lacks",
			v.nameOf(r.Ahead[0].Incarnation), r.Ahead[0].End, v.nameOf(r.Best))
	case r.Best != "":
		return v.nameOf(r.Best) + " has the WAL of all instances that answer"
	}
	return "waiting for the WAL positions of the instances"
}

// forgottenTimeline returns a member that pgctl has brought further than the store remembers, and its timeline. The
// epochs do not show that once a reverted store has begun an election of its own.
func forgottenTimeline(v *View) (*Member, model.Timeline) {
	l := &v.Leadership
	if l.Phase != model.Recruiting && l.Phase != model.Promoting {
		return nil, 0
	}

	var allocated, settled model.Timeline
	for _, r := range l.History {
		allocated = max(allocated, r.Timeline)
		if r.State == model.TimelineSteady || r.State == model.TimelineForeign { // the latter follows a restore
			settled = max(settled, r.Timeline)
		}
	}
	for i := range v.Members {
		m := &v.Members[i]
		switch r := &m.Report; {
		case !m.inContact() || !hasData(m):
		case r.Acknowledged.Timeline > settled:
			return m, r.Acknowledged.Timeline
		case r.Cold && r.Promise != nil && !r.Promise.Foreign && r.Stored.Timeline > allocated:
			return m, r.Stored.Timeline
		}
	}
	return nil, 0
}

// findRevert returns the evidence in v together with the instances that are on record, or nil if there is none.
func findRevert(v View) *model.Revert {
	v.Request = nil
	r := &model.Revert{Instances: revertedInstances(&v)}
	v.Leadership.Revert = r
	blocked := false
	if awaitedMember(&v) == "" {
		rankCopies(&v, r)
		blocked = v.Leadership.Phase == model.Recruiting && beyondRecruits(&v) != ""
	}
	for i := range v.Members {
		if m := &v.Members[i]; r.Archive.Known() && !v.compared(m) {
			r.Absent = append(r.Absent, m.Incarnation)
		}
	}

	if len(r.Instances) == 0 && len(r.Ahead) == 0 && !r.Archive.Known() && !blocked {
		return nil
	}
	return r
}

// revertedInstances returns the members that have less WAL than they are known to have had.
func revertedInstances(v *View) (all []model.Copy) {
	for i := range v.Members {
		m := &v.Members[i]
		end := m.Report.Stored
		if known, ok := v.Leadership.Revert.Instance(m.Incarnation); ok {
			all = append(all, known)
		} else if v.compared(m) && end.Known() && end.Compare(v.hadWAL(m)) < 0 {
			all = append(all, model.Copy{Incarnation: m.Incarnation, End: end, Had: v.hadWAL(m)})
		}
	}
	return all
}

// hadWAL returns how far the WAL of m is known to have reached. All in a confirmed sync rule have had the beginning of
// its timeline, and the primary all that any standby has replayed on it. A torn record is never replayed, so an
// ordinary crash proves nothing.
func (v *View) hadWAL(m *Member) model.Position {
	l := &v.Leadership
	had, steady := m.HighWater, l.LastSteady()
	if steady.Epoch == 0 || steady.Primary != l.Rule.Primary { // the timeline is inherited, or the store was restored
		return had
	}

	isPrimary := m.Incarnation == l.Rule.Primary
	restored := slices.ContainsFunc(l.History, func(r model.TimelineRecord) bool { // its rule may be of an older timeline
		return r.State == model.TimelineForeign && r.Timeline > steady.Timeline
	})
	if isPrimary || l.Rule.HasStandby(m.Incarnation) && ElectionRule(l).Acks > 0 && !restored {
		had = later(had, model.Position{Timeline: steady.Timeline, LSN: steady.Switch})
	}
	if !isPrimary {
		return had
	}

	for i := range v.Members {
		o := &v.Members[i]
		r := &o.Report
		onTimeline := r.End.Timeline == steady.Timeline && (steady.Switch == 0 || r.Parent.End == steady.Switch)
		if o != m && o.inContact() && hasData(o) && onTimeline && !r.Primary && v.compared(o) && !v.isForeign(o) {
			had = later(had, model.Position{Timeline: steady.Timeline, LSN: r.Replayed})
		}
	}
	return had
}

func later(a, b model.Position) model.Position {
	if b.Compare(a) > 0 {
		return b
	}
	return a
}

// reverted reports whether m has less WAL than it once had. It may then lack commits that it acknowledged.
func (v *View) reverted(m *Member) bool {
	_, known := v.Leadership.Revert.Instance(m.Incarnation)
	p := m.Report.Promise
	return known || p != nil && p.Position.Known() && p.Position.Compare(m.HighWater) < 0
}

func (v *View) describeRevert(m *Member) string {
	c, _ := v.Leadership.Revert.Instance(m.Incarnation)
	return fmt.Sprintf("%s (gone back in time; it once had WAL up to %s)", m.Instance, later(c.Had, m.HighWater))
}

// storedWAL returns the rank of all WAL that m has, or of as much as is known.
func (v *View) storedWAL(m *Member) model.Position {
	end := m.Report.Stored
	if !end.Known() {
		end = m.Report.End
	}
	if v.Leadership.Phase == model.Unknown { // the store may not know which promotions have succeeded
		return end
	}
	return Rank(&v.Leadership, end, m.Report.Parent)
}

// isForeign reports whether m is on a timeline that it reached by a promotion outside pgctl.
func (v *View) isForeign(m *Member) bool {
	return m.Report.Promise != nil && m.Report.Promise.Foreign
}

// rankCopies fills in which copy has the most WAL, and what stands against promoting it.
func rankCopies(v *View, r *model.Revert) {
	l := &v.Leadership
	best := mostAdvanced(v)
	if best == nil {
		return
	}

	end := v.storedWAL(best)
	r.Best = best.Incarnation
	for i := range v.Members {
		m := &v.Members[i]
		if v.compared(m) && hasData(m) && m.Report.Cold && !v.reverted(m) && v.storedWAL(m).Compare(end) < 0 {
			r.Restarted = append(r.Restarted, m.Incarnation)
		}
	}

	if l.Phase == model.Unknown {
		r.Ahead = forksFrom(v, best)
		r.Archive = archiveBeyond(v, end)
		r.Lossless = len(r.Ahead) == 0 && !r.Archive.Known()
		return
	}

	recruits, incarnations := promisedMembers(*v)
	if !vouched(l, recruits) {
		r.Ahead = copiesBeyond(v, end, nil)
		r.Archive = archiveBeyond(v, end)
	}
	quorum := hasElectionQuorum(l, incarnations) || l.Mode == model.Lease && len(recruits) > 0
	r.Lossless = quorum && incarnations[best.Incarnation] && len(r.Ahead) == 0 && !r.Archive.Known()
}

// mostAdvanced returns the primary that is serving, or else the compared member with the most WAL, or nil.
func mostAdvanced(v *View) (best *Member) {
	better := func(a, b *Member) bool {
		if order := v.storedWAL(a).Compare(v.storedWAL(b)); order != 0 {
			return order > 0
		}
		if (a.promotionBlocker() == "") != (b.promotionBlocker() == "") {
			return a.promotionBlocker() == ""
		}
		return !a.Report.Cold && b.Report.Cold || !v.reverted(a) && v.reverted(b)
	}
	for i := range v.Members {
		switch m := &v.Members[i]; {
		case !v.compared(m) || !hasData(m) || v.isForeign(m):
		case m.Report.Primary && m.Report.Open && !promotedExternally(&v.Leadership, m.Incarnation, m.Report.End.Timeline):
			return m
		case best == nil || better(m, best):
			best = m
		}
	}
	return best
}

// beyondRecruits describes a copy that keeps a quorum of cold recruits from electing one of them, or returns "".
func beyondRecruits(v *View) string {
	l := &v.Leadership
	recruits, incarnations := recruitsOf(*v)
	if !needsComparison(l, recruits) || l.ColdStart == model.ColdComparing ||
		l.Mode == model.Quorum && !hasElectionQuorum(l, incarnations) {
		return ""
	}

	e := newElection(*v, recruits)
	furthest, _ := e.split()
	end := e.rank(furthest[0])
	if ahead := copiesBeyond(v, end, recruits); len(ahead) > 0 {
		return fmt.Sprintf("%s has WAL up to %s, which no candidate has", v.nameOf(ahead[0].Incarnation), ahead[0].End)
	}
	if archived := archiveBeyond(v, end); archived.Known() {
		return fmt.Sprintf("the repository has WAL up to %s, which no candidate has", archived)
	}
	return ""
}

// copiesBeyond returns the members other than recruits that answer with WAL beyond end, if that may hold acknowledged
// commits. A former primary nearly always has a little more than its standbys, but it knows what was acknowledged.
func copiesBeyond(v *View, end model.Position, recruits []*Member) (ahead []model.Copy) {
	l := &v.Leadership
	for i := range v.Members {
		m := &v.Members[i]
		if !m.inContact() || !hasData(m) || v.isForeign(m) || slices.Contains(recruits, m) {
			continue
		}

		own := v.storedWAL(m)
		if m.Incarnation == l.Rule.Primary && !v.reverted(m) {
			own = model.Position{}
		} else if m.Report.Primary && !m.Report.Acknowledged.Known() { // it was promoted outside pgctl, and is being stopped
			continue
		}
		if l.Mode == model.Quorum {
			own = later(own, m.Report.Acknowledged)
		}
		if own.Compare(end) > 0 {
			ahead = append(ahead, model.Copy{Incarnation: m.Incarnation, End: own})
		}
	}
	return ahead
}

// forksFrom returns the members that have acknowledged commits which best lacks, as far as that shows without the help
// of the store.
func forksFrom(v *View, best *Member) (forks []model.Copy) {
	record, _ := v.Leadership.Record(best.Report.End.Timeline)
	for i := range v.Members {
		m := &v.Members[i]
		r := &m.Report
		if m == best || !v.compared(m) || !hasData(m) || v.isForeign(m) || r.Primary || r.Upstream != "" {
			continue
		}

		// It is on a later timeline than best, which was elected without it by a store that had forgotten that one.
		missed := record.Comparison != nil && slices.Contains(record.Comparison.Absent, m.Instance)
		forgotten := r.End.Timeline > record.Timeline || r.End.Timeline == record.Timeline && r.Parent != best.Report.Parent
		if missed && forgotten || leftBehind(r.Acknowledged, &best.Report) {
			forks = append(forks, model.Copy{Incarnation: m.Incarnation, End: r.End})
		}
	}
	return forks
}

// leftBehind reports whether the timeline of r is known to have forked before p.
func leftBehind(p model.Position, r *Report) bool {
	fork := model.Position{Timeline: r.Parent.Timeline, LSN: r.Parent.End}
	return fork.Known() && p.Timeline < r.End.Timeline && p.Compare(fork) > 0
}

// currentSuperset returns the member from which a cluster can continue although the store has lost updates, or nil. It
// has kept running while others restarted, and has the WAL of them all. Those that have kept running are a quorum, and
// no member knows of a later election, which could have chosen an instance that the store has forgotten.
func currentSuperset(v *View) *Member {
	l := &v.Leadership
	best := mostAdvanced(v)
	if best == nil || best.Report.Cold || l.Mode != model.Quorum || len(forksFrom(v, best)) > 0 {
		return nil
	}

	current := IncarnationSet{}
	for i := range v.Members {
		m := &v.Members[i]
		if !v.compared(m) || !hasData(m) || m.Age >= v.PhaseAge || m != best && m.Report.Primary {
			return nil
		}
		if !m.Report.Cold {
			current[m.Incarnation] = true
		}
	}
	if len(current) == len(v.Members) { // an operator has restored the store, and knows more
		return nil
	}

	r := &best.Report
	if r.Primary {
		newest := r.Open && r.HighestEpoch >= highestPromise(v)
		return pick(best, newest && !slices.ContainsFunc(v.Members, func(m Member) bool { return isAhead(&m, best) }))
	}
	unchanged := highestEpoch(*v) <= l.Epoch && r.End.Timeline == l.LastSteady().Timeline
	return pick(best, unchanged && !l.Paused && best.promotionBlocker() == "" && hasElectionQuorum(l, current))
}

func pick(m *Member, condition bool) *Member {
	if condition {
		return m
	}
	return nil
}

// isAhead reports whether the detached member m has more WAL than the primary.
func isAhead(m, primary *Member) bool { return m.Report.Stored.Compare(primary.Report.End) > 0 }

// highestPromise returns the highest epoch in which any member has promised, followed or served.
func highestPromise(v *View) (highest model.Epoch) {
	for i := range v.Members {
		highest = max(highest, v.Members[i].Report.HighestEpoch)
	}
	return highest
}

// checkNothingAhead refuses a failover without consent to a loss while a copy that cannot be promoted has more WAL.
func checkNothingAhead(v *View) *model.Error {
	r := v.Leadership.Revert
	if r == nil || v.Request.AllowDataLoss || !r.Archive.Known() && len(r.Ahead) == 0 {
		return nil
	}
	return model.Errorf(model.CodeRefused, "acknowledged commits could be lost: %s", v.summarize(r)).
		WithHint("see pgctl status %s, or pass --allow-data-loss to proceed anyway", v.Leadership.Cluster)
}
