package ha

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// A host may have been reverted to a snapshot while its daemon was not running, and nothing on its disks tells. So the
// quorum argument holds only for instances that have kept running; the others are cold (see Local.Cold). A choice of
// primary that needs a cold instance is compared with every other copy that answers.
//
// A cold primary that simply started would write new WAL where its standbys have the old, under the same timeline and
// names. It therefore stays stopped while a new epoch makes their positions final. It resumes if all have answered and
// none is ahead. Otherwise an election follows, and a new timeline keeps the two histories apart.

// awaitsComparison reports whether the steady primary has asked to be compared.
func awaitsComparison(l *model.Leadership, primary *Member) bool {
	return primary.inContact() && primary.Report.AwaitsComparison && primary.Report.Epoch == l.Epoch
}

// startComparison begins the epoch in which a cold primary is compared. A pause does not prevent that.
func startComparison(v View, primary *Member) Decision {
	next := recruitingFor(v, nil)
	next.ColdStart = model.ColdComparing
	next.DetectionTime = unaccounted(&v, 0)
	return commit(v, next, model.SeverityInfo, model.EventComparisonStarted, primary.Incarnation,
		"%s is stopped, and its WAL is compared with the other copies before it starts", primary.Instance)
}

// decideComparison lets the stopped primary resume on its timeline, or turns the comparison into an election.
func decideComparison(v View, old *Member) Decision {
	if old == nil || old.failed() && !v.mayBeBooting(old) ||
		old.inContact() && (!hasData(old) || old.Report.State != Down) || v.reverted(old) {
		return electInstead(v, v.nameOf(v.Leadership.Rule.Primary)+" cannot resume")
	}
	if waiting := awaitedMember(&v); waiting != "" {
		return Decision{Waiting: waiting}
	}

	for i := range v.Members {
		switch m := &v.Members[i]; {
		case !v.compared(m):
			return electInstead(v, m.Instance+" could not be compared")
		case hasData(m) && v.storedWAL(m).Compare(old.Report.Stored) > 0 && v.compared(old):
			return electInstead(v, m.Instance+" may have more WAL than "+old.Instance)
		}
	}
	if waiting := awaitedArchive(&v); waiting != "" {
		return Decision{Waiting: waiting}
	}
	if archived := archiveBeyond(&v, old.Report.Stored); archived.Known() {
		return Decision{Waiting: fmt.Sprintf("the repository has WAL up to %s, which no instance has; %s",
			archived, dataLossHint(v.Leadership.Cluster))}
	}

	d := resume(v, old)
	d.Next.ChosenAt = old.Report.Stored
	e := &d.Events[0]
	e.Severity = model.SeverityInfo
	e.Message = fmt.Sprintf("%s remains the primary: no copy that answered has WAL beyond %s",
		old.Instance, d.Next.ChosenAt)
	e.Details.Comparison = &model.Comparison{FormerEnd: old.Report.Stored.LSN, Archive: askedArchive(&v).Answer}
	return d
}

func electInstead(v View, reason string) Decision {
	next := clone(v.Leadership)
	next.ColdStart = model.ColdElecting
	return commit(v, next, model.SeverityInfo, model.EventComparisonChanged, "",
		"%s; the next primary will be elected, on a new timeline", reason)
}

// pausedColdStart reports whether only the former primary may be elected, because automatic failover is paused.
func pausedColdStart(v *View) bool {
	l := &v.Leadership
	return l.Paused && l.ColdStart != "" && l.Switchover == nil && v.Request == nil
}

// compared reports whether the end of m's WAL is known and final in this epoch, or m is known to have none.
func (v *View) compared(m *Member) bool {
	l, r := &v.Leadership, &m.Report
	switch {
	case !m.inContact():
		return false
	case !hasData(m):
		return true
	case l.Phase == model.Unknown:
		return r.End.Known()
	case l.ColdStart == model.ColdComparing && m.Incarnation == l.Rule.Primary:
		return r.Stored.Known() && r.Epoch == l.Epoch
	}
	return r.Stored.Known() && r.Promise != nil && r.Promise.Epoch == l.Epoch
}

// awaitedMember describes a member that can be expected to report its position soon, or returns "".
func awaitedMember(v *View) string {
	for i := range v.Members {
		if m := &v.Members[i]; !v.compared(m) && v.mayYetAnswer(m) {
			return describeAwaited(m)
		}
	}
	return ""
}

func describeAwaited(m *Member) string {
	return fmt.Sprintf("comparing the copies; waiting for the WAL position of %s: %s", m.Instance, m.status())
}

// mayYetAnswer reports whether m is making progress, or has been silent only briefly. A former primary that still runs
// gives no position, since it may resume, but it tells how far its commits were acknowledged.
func (v *View) mayYetAnswer(m *Member) bool {
	if !m.inContact() {
		return !m.failed() && !m.dead() || v.mayBeBooting(m)
	}
	runs := m.Report.Primary && m.Incarnation == v.Leadership.Rule.Primary && v.Leadership.Switchover == nil
	_, chosen := v.Leadership.Chosen()
	return (!runs || chosen) && min(v.PhaseAge, m.IdleFor) < ProgressTimeout
}

// allCold reports whether some members answer, and none of them has kept running.
func (v *View) allCold() (cold bool) {
	for i := range v.Members {
		if m := &v.Members[i]; m.inContact() && hasData(m) {
			if !m.Report.Cold {
				return false
			}
			cold = true
		}
	}
	return cold
}

// mayBeBooting reports whether the silent member m is probably only a little later than the others after a loss of
// power: they have all restarted, and its kernel is not known to be away.
func (v *View) mayBeBooting(m *Member) bool {
	restarted := !m.hasReport() || m.Report.Cold
	expected := m.HostStatus.State != model.HostUnreachable && (m.Age <= ProgressTimeout || m.HostStatus.Opening)
	return !m.inContact() && restarted && expected && v.allCold()
}

// vouched reports whether the recruits that have kept running suffice for the election. In lease mode any one does,
// since what it lacks is a loss that the mode permits.
func vouched(l *model.Leadership, recruits []*Member) bool {
	current := IncarnationSet{}
	for _, m := range recruits {
		if !m.Report.Cold {
			current[m.Incarnation] = true
		}
	}
	return hasElectionQuorum(l, current) || l.Mode == model.Lease && len(current) > 0
}

// needsComparison reports whether an election among recruits rests on cold instances, and no operator has overruled it.
func needsComparison(l *model.Leadership, recruits []*Member) bool {
	p := l.Switchover
	return len(recruits) > 0 && !directSwitchover(l) && (p == nil || !p.Lossy) && !vouched(l, recruits)
}

// comparisonWaitReason returns why the most advanced of a quorum of recruits must not be promoted yet, or "".
func comparisonWaitReason(v *View, recruits []*Member) string {
	if !needsComparison(&v.Leadership, recruits) {
		return ""
	}
	if waiting := awaitedMember(v); waiting != "" {
		return waiting
	}

	if ahead := beyondRecruits(v); ahead != "" {
		return ahead + "; " + dataLossHint(v.Leadership.Cluster)
	}
	return awaitedArchive(v)
}

// comparisonOf returns what the election in v rests on, or nil if it needs no comparison.
func comparisonOf(v *View) *model.Comparison {
	l := &v.Leadership
	recruits, _ := recruitsOf(*v)
	if !needsComparison(l, recruits) {
		return nil
	}

	c := &model.Comparison{Archive: askedArchive(v).Answer}
	for i := range v.Members {
		if m := &v.Members[i]; !v.compared(m) {
			c.Absent = append(c.Absent, m.Instance)
		}
	}

	steady := l.LastSteady()
	old := v.member(steady.Primary)
	if _, chosen := l.Chosen(); chosen { // the former primary may have changed its timeline since
		if earlier := l.History[len(l.History)-1].Comparison; earlier != nil {
			c.FormerEnd = earlier.FormerEnd
		}
	} else if old != nil && v.compared(old) && old.Report.Stored.Timeline == steady.Timeline {
		c.FormerEnd = old.Report.Stored.LSN
	}
	return c
}

// compareLateMembers holds a promotion up for the members that missed its comparison and have answered since. It
// abandons the promotion if one of them has more WAL than the candidate had.
func compareLateMembers(v View, primary *Member) (d Decision, late bool) {
	l := &v.Leadership
	c := l.History[len(l.History)-1].Comparison
	for i := range v.Members {
		m := &v.Members[i]
		if c == nil || !slices.Contains(c.Absent, m.Instance) || !m.inContact() || !hasData(m) {
			continue
		}

		follows := m.Report.Upstream == m.Incarnation.MemberName(l.Epoch)
		switch {
		case follows:
		case v.storedWAL(m).Compare(chosenRank(l)) > 0 && !v.isForeign(m):
			next := nextElection(*l)
			return commit(v, next, model.SeverityWarning, model.EventComparisonChanged, m.Incarnation,
				"%s has returned with more WAL than %s had; starting a new election", m.Instance, primary.Instance), true
		case !m.Report.Stored.Known() && m.Report.HighestEpoch < l.Epoch && m.IdleFor < ProgressTimeout:
			d, late = Decision{Waiting: describeAwaited(m)}, true
		}
	}
	return d, late
}

// chosenRank returns the rank that the candidate had when it was elected.
func chosenRank(l *model.Leadership) model.Position {
	return Rank(l, l.ChosenAt, parentOf(l, l.ChosenAt.Timeline))
}

// askedArchive returns the best answer that any member has from the repositories. It is empty while any member that
// answers has kept running, so that no ordinary failover depends on a repository.
func askedArchive(v *View) (best model.ArchivedWAL) {
	worth := []model.ArchiveAnswer{"", model.ArchiveUnavailable, model.ArchivePending, model.ArchiveAnswered}
	for i := range v.Members {
		m := &v.Members[i]
		if !m.inContact() || !hasData(m) {
			continue
		}
		if !m.Report.Cold {
			return model.ArchivedWAL{}
		}

		own := m.Report.Archive
		if own.Answer == model.ArchivePending && m.AskingFor >= ArchiveTimeout {
			own.Answer = model.ArchiveUnavailable
		}
		order := slices.Index(worth, own.Answer) - slices.Index(worth, best.Answer)
		if order > 0 || order == 0 && own.End.Compare(best.End) > 0 {
			best = own
		}
	}
	return best
}

// awaitedArchive describes the wait for the answer of the repositories, or returns "".
func awaitedArchive(v *View) string {
	if askedArchive(v).Answer == model.ArchivePending {
		return "no instance has kept running; asking the repository whether it has later WAL"
	}
	return ""
}

// archiveBeyond returns the end of the archived WAL if an instance whose WAL ends at end lacks some of it. What lies
// beyond the fork of an earlier election was never acknowledged, and is on a lower timeline.
func archiveBeyond(v *View, end model.Position) model.Position {
	l := &v.Leadership
	archive := askedArchive(v)
	old := v.member(l.Rule.Primary)
	if archive.Answer != model.ArchiveAnswered || l.Mode == model.Lease && (old == nil || !v.compared(old)) {
		return model.Position{} // in lease mode, what only a missing primary had may be lost
	}

	record, _ := l.Record(archive.End.Timeline)
	forksElsewhere := record.Switch != 0 && archive.Parent.End != 0 && archive.Parent.End != record.Switch
	if archive.End.Compare(end) > 0 || archive.End.Timeline == end.Timeline && forksElsewhere {
		return archive.End
	}
	return model.Position{}
}

// The rest of this file is the agent's part.

// IsBeingCompared reports whether the instance is a stopped primary that waits for the positions of the others.
func (v *InstanceView) IsBeingCompared() bool {
	l := &v.Leadership
	return l.Phase == model.Recruiting && l.ColdStart == model.ColdComparing && l.Rule.Primary == v.Self.Incarnation &&
		v.Postgres.State == Down
}

// passedComparison reports whether the instance may start as the primary with the WAL that it has now.
func (v *InstanceView) passedComparison() bool {
	l := &v.Leadership
	return l.Phase == model.Steady && l.Primary == v.Self.Incarnation && v.ComparedIn == l.Epoch &&
		v.Local.Cold && l.ChosenAt.Known() && v.Postgres.Position == l.ChosenAt
}

// awaitsComparison reports whether the instance is a steady primary that must not start before it has been compared.
func (v *InstanceView) awaitsComparison() bool {
	l := &v.Leadership
	return l.Phase == model.Steady && l.Primary == v.Self.Incarnation && v.Postgres.State == Down && v.Local.Cold &&
		v.Self.Desired != model.DesiredStopped && !v.passedComparison() && !readOnlyFallback(v)
}

// scanStopped finds the end of the WAL before PostgreSQL has written anything.
func scanStopped(s PostgresStatus) []Step {
	if s.Position.Known() {
		return nil
	}
	return []Step{{Action: ScanWAL, Reason: "primary is compared with the other copies before it starts"}}
}

// staleElection returns why a cold candidate may no longer be what was elected, or "".
func staleElection(v *InstanceView) string {
	l, s := &v.Leadership, &v.Postgres
	switch {
	case l.Phase != model.Promoting || l.Primary != v.Self.Incarnation || !v.Local.Cold:
		return ""
	case s.State == Down, !s.Primary && s.Position.Known() && s.Position.Compare(l.ChosenAt) < 0:
		return "it has restarted since it was elected"
	}
	return ""
}

// outranksCandidate reports whether the instance has missed the comparison of a promotion that it would have won. The
// controller is about to abandon that; see compareLateMembers.
func outranksCandidate(v *InstanceView) bool {
	l := &v.Leadership
	if l.Phase != model.Promoting || len(l.History) == 0 {
		return false
	}
	c := l.History[len(l.History)-1].Comparison
	if c == nil || !slices.Contains(c.Absent, v.Self.Name) {
		return false
	}
	if _, known := l.Record(v.Postgres.Timeline); !known || !v.Local.AcceptsTimeline(l, v.Postgres.Timeline) {
		return false
	}
	return Rank(l, storedEnd(&v.Postgres), v.Postgres.History.Parent()).Compare(chosenRank(l)) > 0
}

// hasCaughtUp reports whether a cold standby again has all that it may have acknowledged before its host restarted.
func hasCaughtUp(v *InstanceView) bool {
	end := model.Position{Timeline: v.Source.Timeline, LSN: v.Source.End}
	return v.Local.Cold && v.Leadership.Phase == model.Steady && v.Postgres.Receiver != "" &&
		v.Postgres.Position.Compare(end) >= 0
}

// storedEnd returns Report.Stored.
func storedEnd(s *PostgresStatus) model.Position {
	switch {
	case s.State == Down:
		return s.Position
	case s.State != Running || s.Primary || s.Receiver != "" || s.Upstream != "":
		return model.Position{}
	case s.ReplayDone && !s.Delayed:
		return model.Position{Timeline: s.Timeline, LSN: s.Replayed}
	}
	return s.Position
}

// describeColdStart fills in the fields of r that comparisons read.
func describeColdStart(r *Report, v *InstanceView) {
	r.AwaitsComparison = v.awaitsComparison() && v.Postgres.Busy == "" // a start forgets the position that has passed
	r.Stored = storedEnd(&v.Postgres)
	r.Missing = missingWAL(v)
	if !r.Primary || !r.Open || v.Leadership.Phase != model.Steady {
		r.Acknowledged = v.acknowledged()
	}
}
