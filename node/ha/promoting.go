package ha

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// position returns the end of m's WAL, from its promise if it has one.
func (m *Member) position() model.Position {
	if m.Report.Promise != nil {
		return m.Report.Promise.Position
	}
	return m.Report.End
}

// promoteWithBackoff promotes m, backing off after repeated failures unless an operator asked for m. Every
// attempt grows the timeline history, which must fit into one Raft log entry.
func promoteWithBackoff(v View, m *Member, reason string) Decision {
	failed := failedPromotions(&v.Leadership, m.Incarnation)
	wait, p := min(time.Duration(failed-3)*time.Second, MaxPromotionBackoff), v.Leadership.Switchover
	if failed > SlowRetryThreshold {
		wait = SlowRetryInterval
	}
	if v.PhaseAge < wait && (p == nil || p.To != m.Incarnation) {
		return Decision{Waiting: fmt.Sprintf("promotion of %s failed %d times; retrying after %s, or run "+
			"pgctl failover %s --to %s to retry now", m.Instance, failed, wait, v.Leadership.Cluster, m.Instance)}
	}
	return promote(v, m, reason)
}

// failedPromotions counts the failed promotions of an incarnation since the last steady epoch.
func failedPromotions(l *model.Leadership, incarnation model.Incarnation) (failed int) {
	for _, r := range l.History {
		if r.State == model.TimelineFailed && r.Epoch > l.SteadyEpoch && r.Primary == incarnation {
			failed++
		}
	}
	return failed
}

// promote elects best and allocates it a timeline ID above all that were ever allocated or observed.
func promote(v View, best *Member, reason string) Decision {
	next := clone(v.Leadership)
	if p := next.Switchover; p != nil && p.From == "" { // a restored store may not know best's timeline
		adoptTimeline(&next, best)
	}
	number := highestTimeline(v, next.History) + 1
	lossy := next.Switchover != nil && next.Switchover.Lossy
	if lossy && next.Switchover.From == "" { // with or without consent; see failoverAfterRestore
		reason = "an operator chose it: " + reason
	} else if lossy {
		reason = "an operator accepted a loss: " + reason
	}
	next.Phase = model.Promoting
	next.Primary = best.Incarnation
	next.ChosenAt = best.position()
	durations := durationsSoFar(&v)
	next.History = append(next.History, model.TimelineRecord{
		Timeline: number, Epoch: next.Epoch, Primary: best.Incarnation,
		Parent: best.position().Timeline, State: model.TimelineAllocated, Reason: reason,
		Durations: durations, Mode: next.Mode, DataLossAccepted: lossy,
		Comparison: comparisonOf(&v), AfterRevert: next.Revert != nil && len(next.Revert.Instances) > 0,
	})
	for i := range next.History { // Rank needs the fork points of failed promotions
		if r := &next.History[i]; r.Timeline == best.position().Timeline && r.State != model.TimelineSteady {
			r.Parent, r.Switch = best.Report.Parent.Timeline, best.Report.Parent.End
		}
	}
	return commit(v, next, model.SeverityInfo, model.EventPrimaryElected, best.Incarnation,
		"%s; promoting it to timeline %d", reason, number)
}

// highestTimeline returns the highest timeline ID in history, on any member, in a repository, or reserved.
func highestTimeline(v View, history []model.TimelineRecord) model.Timeline {
	highest := v.Leadership.ReservedTimeline
	for _, record := range history {
		highest = max(highest, record.Timeline)
	}
	for i := range v.Members {
		r := &v.Members[i].Report
		highest = max(highest, r.End.Timeline, r.Archive.HighestTimeline)
		if r.Promise != nil {
			highest = max(highest, r.Promise.Position.Timeline)
		}
	}
	return highest
}

// decidePromoting enters the steady phase once enough standbys have flushed the promotion record, or starts
// another election if the promotion has failed.
func decidePromoting(v View) Decision {
	l := v.Leadership
	primary := v.member(l.Primary)
	if len(l.History) == 0 {
		return Decision{Waiting: "cannot promote: the timeline history is empty"}
	}
	// A failover request stays pending. If promotions keep failing, an operator could hardly hit the moment
	// between two attempts.
	if v.Request != nil && !v.Request.Failover {
		return Decision{Rejection: model.Errorf(model.CodeConflict, "a promotion is in progress").
			WithHint("try again when it has finished")}
	}
	if reason := promotionFailure(v, primary); reason != "" {
		return abortPromotion(v, primary, reason)
	}
	if d, late := compareLateMembers(v, primary); late {
		return d
	}
	p := reportedPromotion(v, primary)
	if p == nil || !primary.inContact() { // the new rule could make a dead primary indispensable
		return Decision{Waiting: primary.Instance + " is being promoted: " + primary.status()}
	}
	if record := l.History[len(l.History)-1]; p.Timeline != record.Timeline {
		return abortPromotion(v, primary,
			fmt.Sprintf("PostgreSQL chose timeline %d instead of %d", p.Timeline, record.Timeline))
	}
	d := completePromotion(v, primary, p)
	if v.Request != nil && d.Next != nil && d.Next.Phase == model.Steady { // the failover request is obsolete
		d.Rejection = model.Errorf(model.CodeConflict, "%s has just become the primary", primary.Instance)
	}
	d.Replace = incarnationsToReplace(v) // leastAcks may need them reinitialized to finish
	return d
}

// reportedPromotion returns the primary's promotion in this epoch, or nil. It requires PostgreSQL to be
// running, because the fork point is not reported otherwise.
func reportedPromotion(v View, primary *Member) *Promotion {
	if p := primary.Report.Promoted; p != nil && p.Epoch == v.Leadership.Epoch && primary.Report.State == Running {
		return p
	}
	return nil
}

// promotionFailure returns why the promotion must be aborted, or "".
func promotionFailure(v View, primary *Member) string {
	switch {
	case primary == nil:
		return "the elected instance no longer exists"
	case primary.failed():
		return fmt.Sprintf("no heartbeat from %s for %s", primary.Instance, primary.Age.Round(TickInterval))
	case !primary.inContact():
		return ""
	case primary.Report.Failure != "" || primary.Report.IncarnationLost != "":
		return primary.Instance + ": " + primary.Report.Failure + primary.Report.IncarnationLost
	case abandonForPort(&v, primary):
		return primary.Report.PortError
	case stuck(v, primary) && primary.Report.State != Running: // even if it was promoted before going down
		return fmt.Sprintf("startup of %s has made no progress for %s", primary.Instance, ProgressTimeout)
	}
	if v.PhaseAge < ProgressTimeout {
		return ""
	}
	if p := reportedPromotion(v, primary); p != nil && (hasLeastFollowers(v, primary, p) || !hasAlternative(&v)) {
		return "" // once promoted, go on without stuck standbys; another primary would not help them
	}
	for i := range v.Members {
		m := &v.Members[i]
		// Ignore the progress of other members: a delayed standby keeps replaying for hours.
		needed := m == primary || expectedToFollow(&v, primary, m, v.leastAcks() > 0)
		if needed && m.inContact() && m.IdleFor < ProgressTimeout {
			return ""
		}
	}
	return fmt.Sprintf("no instance has made progress for %s", ProgressTimeout)
}

// hasLeastFollowers reports whether the promoted primary has the standbys without which it may not open.
func hasLeastFollowers(v View, primary *Member, p *Promotion) bool {
	proven, _ := initialSyncStandbys(v, primary, p, true)
	return len(proven) >= v.leastAcks()
}

// hasAlternative reports whether another member could be promoted and open, which takes leastAcks reachable members
// with disk space to follow it.
func hasAlternative(v *View) bool {
	available := 0
	for i := range v.Members {
		if m := &v.Members[i]; m.inContact() && !m.Report.DiskFull {
			available++
		}
	}
	return available > v.leastAcks() && slices.ContainsFunc(v.Members, func(m Member) bool {
		return m.Incarnation != v.Leadership.Primary && m.inContact() && m.Report.State == Running && !m.Leaving &&
			m.promotionBlocker() == "" && !v.lost(&m)
	})
}

// stuck reports whether m has made no progress in this phase for ProgressTimeout, for example because it
// cannot reach the new primary.
func stuck(v View, m *Member) bool {
	return v.PhaseAge >= ProgressTimeout && m.IdleFor >= ProgressTimeout
}

// abortPromotion records a failed promotion and starts another election.
func abortPromotion(v View, primary *Member, reason string) Decision {
	var subject model.Incarnation
	earlier := v.Leadership
	earlier.History = earlier.History[:len(earlier.History)-1]
	if primary != nil {
		subject = primary.Incarnation
	}
	if subject != "" && subject == lastFailedCandidate(&earlier) {
		reason += "; retrying because no other instance is known to have all acknowledged commits; " +
			"check the PostgreSQL log on " + primary.Host +
			"; " + dataLossHint(v.Leadership.Cluster)
	}
	return commit(v, nextElection(v.Leadership), model.SeverityError, model.EventPromotionFailed, subject,
		"promotion failed: %s", reason)
}

// nextElection returns the Leadership that follows a promotion that never became steady. No commit was
// acknowledged on its timeline.
func nextElection(l model.Leadership) model.Leadership {
	next := clone(l)
	next.History[len(next.History)-1].State = model.TimelineFailed
	next.Epoch, next.Phase, next.Primary = next.Epoch+1, model.Recruiting, ""
	if next.Switchover != nil && !next.Switchover.Lossy {
		next.Switchover = nil
	}
	return next
}

// expectedToFollow reports whether the promotion waits for m; leaving includes members that are being
// removed. An interim primary also waits for asynchronous standbys that are promotable and stream directly
// from it.
func expectedToFollow(v *View, primary, m *Member, leaving bool) bool {
	candidate := isInterim(&v.Leadership, primary) && m.promotionBlocker() == "" && m.Tags.From == ""
	return (leaving || !m.Leaving) && (m.syncBlocker() == "" || candidate)
}

// followers returns the expected members that have flushed the promotion record. waiting describes one that
// may still do so, and remotePending is true if any such member is in another data center.
func followers(
	v View, primary *Member, p *Promotion, leaving bool,
) (proven []model.Incarnation, waiting string, remotePending bool) {
	for i := range v.Members {
		m := &v.Members[i]
		if m == primary || !expectedToFollow(&v, primary, m, leaving) {
			continue
		}
		cloning := m.Report.State == Initializing && m.Report.SystemID == ""
		if s, ok := v.sender(primary, m.Incarnation); ok && s.Flushed >= p.Record && !v.lost(m) {
			proven = append(proven, m.Incarnation)
		} else if !m.dead() && !cloning && !m.Report.ReplayPaused && !stuck(v, m) {
			remotePending = remotePending || m.DataCenter != primary.DataCenter
			waiting = fmt.Sprintf("waiting for %s to follow %s: %s", m.Instance, primary.Instance, m.status())
		}
	}
	slices.Sort(proven)
	return proven, waiting, remotePending
}

// initialSyncStandbys returns the followers that qualify for the new primary's first sync rule.
func initialSyncStandbys(
	v View, primary *Member, p *Promotion, leaving bool,
) (proven []model.Incarnation, waiting string) {
	proven, waiting, remotePending := followers(v, primary, p, leaving)
	proven = withoutImpaired(&v, primary, proven)
	remote := v.remote(primary, proven)
	if v.Spec.CrossDataCenter && (len(remote) > 0 || remotePending || v.Spec.Strict) {
		proven = remote // local standbys qualify only if no remote one can be expected
	}
	return proven, waiting
}

// completePromotion enters the steady phase with the primary's first sync rule. It waits for slow standbys.
// It lowers Acks only for those that are unreachable, stuck or being cloned, and never below leastAcks.
func completePromotion(v View, primary *Member, p *Promotion) Decision {
	l := v.Leadership
	if isInterim(&l, primary) {
		proven, waiting, _ := followers(v, primary, p, false)
		return replaceInterim(v, primary, proven, waiting)
	}
	acks := v.Spec.Acks
	proven, waiting := initialSyncStandbys(v, primary, p, false)
	if len(proven) < v.leastAcks() && waiting == "" { // use leaving members until they are replaced
		proven, waiting = initialSyncStandbys(v, primary, p, true)
	}
	if l.Mode == model.Lease {
		acks, proven = 0, nil
	}
	if len(proven) < acks {
		if waiting != "" {
			return Decision{Waiting: waiting}
		}
		if v.Spec.Strict {
			return Decision{Waiting: fmt.Sprintf("%s has only %d of the %d standbys that strict mode requires",
				primary.Instance, len(proven), acks)}
		}
		if len(proven) < v.leastAcks() {
			return Decision{Waiting: primary.Instance + " has no standby, and commits must wait for at least one"}
		}
		acks = len(proven)
	}
	if acks == 0 {
		proven = nil
	}
	next := clone(l)
	next.Phase = model.Steady
	next.SteadyEpoch = l.Epoch
	next.Switchover = nil
	next.Serving = l.Serving || l.ColdStart == "" // a new cluster that has merely restarted still waits for its standbys
	next.Rule = model.SyncRule{Primary: primary.Incarnation, Standbys: proven, Acks: acks, Version: nextVersion(&l)}
	next.NextRule, next.Joint = nil, nil
	record := &next.History[len(next.History)-1]
	record.State = model.TimelineSteady
	record.Parent = primary.Report.Parent.Timeline
	record.Switch = primary.Report.Parent.End
	record.Durations.Promotion = v.PhaseAge + unaccounted(&v, record.Durations.Total()+v.PhaseAge)
	severity := model.SeverityInfo
	if acks < v.Spec.Acks {
		severity = model.SeverityWarning
	}
	d := commit(v, next, severity, model.EventPrimarySteady, primary.Incarnation,
		"%s is the primary on timeline %d; commits wait for %s",
		primary.Instance, record.Timeline, v.formatRule(next.Rule))
	warnFallback(&d, v, primary, next.Rule)
	return d
}
