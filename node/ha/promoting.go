package ha

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// position is where a member's log ends: as it pledged, or as a standby that streams has it.
func (m *Member) position() model.Position {
	if m.Report.Promise != nil {
		return m.Report.Promise.Position
	}
	return m.Report.End
}

// promoteWithBackoff has a member promoted. The more often that has failed since somebody led, the longer it waits before the next time, unless
// an operator asks: each adds to the history of timelines, which has to fit into an entry of the store's log.
func promoteWithBackoff(v View, m *Member, reason string) Decision {
	failed := 0
	for _, r := range v.Leadership.History {
		if r.State == model.TimelineFailed && r.Epoch > v.Leadership.SteadyEpoch && r.Primary == m.Incarnation {
			failed++
		}
	}
	wait, p := min(time.Duration(failed-3)*time.Second, MaxPromotionBackoff), v.Leadership.Switchover
	if failed > SlowRetryThreshold {
		wait = SlowRetryInterval
	}
	if v.PhaseAge < wait && (p == nil || p.To != m.Incarnation) && !planted.FailedPromotionRepeats.On() {
		return Decision{Waiting: fmt.Sprintf("%s could not be promoted %d times; the next attempt is %s after the last one, or at once with "+
			"pgctl failover %s --to %s", m.Instance, failed, wait, v.Leadership.Cluster, m.Instance)}
	}
	return promote(v, m, reason)
}

// promote orders a member to lead, on a timeline number that was never given out or seen.
func promote(v View, best *Member, reason string) Decision {
	next := clone(v.Leadership)
	if p := next.Switchover; p != nil && p.From == "" { // the store was restored, and may not know the timeline
		adoptTimeline(&next, best)
	}
	number := highestTimeline(v, next.History) + 1
	if p := next.Switchover; p != nil && p.Lossy {
		reason = model.ReasonDataLossAccepted + ": " + reason
	}
	next.Phase, next.Primary = model.Promoting, best.Incarnation
	next.History = append(next.History, model.TimelineRecord{
		Timeline: number, Epoch: next.Epoch, Primary: best.Incarnation,
		Parent: best.position().Timeline, State: model.TimelineAllocated, Reason: reason,
		Durations: model.FailoverDurations{Detection: next.DetectionTime, Election: v.PhaseAge},
	})
	for i := range next.History { // for Rank: where a promotion that failed had begun
		if r := &next.History[i]; r.Timeline == best.position().Timeline && r.State != model.TimelineSteady {
			r.Parent, r.Switch = best.Report.Parent.Timeline, best.Report.Parent.End
		}
	}
	d := commit(v, next, model.SeverityInfo, "leader.chosen", best.Incarnation, "%s; it is promoted to timeline %d", reason, number)
	for i := range v.Members {
		if m := &v.Members[i]; m != best && m.rolledBack() {
			d.Events = append(d.Events, event(v, model.SeverityWarning, "pledge.refused", m.Incarnation, "the election did without %s", m.describeRollback()))
		}
	}
	return d
}

// highestTimeline is the highest number that was given out or seen.
func highestTimeline(v View, history []model.TimelineRecord) model.Timeline {
	highest := model.Timeline(0)
	for _, record := range history {
		highest = max(highest, record.Timeline)
	}
	for i := range v.Members {
		r := &v.Members[i].Report
		highest = max(highest, r.End.Timeline)
		if r.Promise != nil {
			highest = max(highest, r.Promise.Position.Timeline)
		}
	}
	return highest
}

// decidePromoting makes the chosen one steady when enough members have flushed its first record, or
// starts over when it failed.
func decidePromoting(v View) Decision {
	l := v.Leadership
	primary := v.member(l.Primary)
	if len(l.History) == 0 {
		return Decision{Waiting: "the history of its timelines is empty: nothing was ordered"}
	}
	if v.Request != nil && !v.Request.Failover { // that waits: where nobody can be promoted, there are only moments between two attempts
		return Decision{Answer: model.Errorf(model.CodeConflict, "a promotion is under way").WithHint("try again when it has ended")}
	}
	if reason := promotionFailure(v, primary); reason != "" {
		return abortPromotion(v, primary, reason)
	}
	p := reportedPromotion(v, primary)
	if p == nil || !primary.inContact() { // a rule that leaves others out would make it needed, and it may be lost
		return Decision{Waiting: primary.Instance + " is being promoted: " + primary.status()}
	}
	if record := l.History[len(l.History)-1]; p.Timeline != record.Timeline && !planted.TimelineByPostgres.On() {
		return abortPromotion(v, primary, fmt.Sprintf("it took timeline %d instead of %d", p.Timeline, record.Timeline))
	}
	d := completePromotion(v, primary, p)
	if v.Request != nil && d.Next != nil && d.Next.Phase == model.Steady { // it was about a cluster without a leader
		d.Answer = model.Errorf(model.CodeConflict, "%s has just become the leader", primary.Instance)
	}
	d.Replace = incarnationsToReplace(v) // a strict cluster may need them, copied anew, before anybody can lead
	return d
}

// reportedPromotion is what the chosen one says of its promotion, or nil. One whose server went down since does not know where
// its timeline began.
func reportedPromotion(v View, primary *Member) *Promotion {
	if p := primary.Report.Promoted; p != nil && p.Epoch == v.Leadership.Epoch && primary.Report.State == Running {
		return p
	}
	return nil
}

// promotionFailure says why the chosen one cannot become steady, or "".
func promotionFailure(v View, primary *Member) string {
	switch {
	case primary == nil:
		return "the chosen instance exists no more"
	case primary.Age > primary.detectionTimeout():
		return fmt.Sprintf("the host of %s has been silent for %s", primary.Instance, primary.Age.Round(Tick))
	case !primary.inContact():
		return ""
	case primary.Report.Failed != "" || primary.Report.IncarnationLost != "":
		return primary.Instance + ": " + primary.Report.Failed + primary.Report.IncarnationLost
	case stuck(v, primary) && primary.Report.State != Running: // also one that was promoted before it went down
		return fmt.Sprintf("%s has not come up, without progress for %s", primary.Instance, PromotionStall)
	}
	if done := reportedPromotion(v, primary) != nil && (!v.Declared.Strict || !hasStrictAlternative(&v)); v.PhaseAge < PromotionStall || done && !planted.RewindingIsDeposed.On() {
		return "" // once it is promoted, it goes on without those who stand still: another leader would not move them
	}
	for i := range v.Members {
		m := &v.Members[i]
		needed := m == primary || expectedToFollow(&v, primary, m, v.Declared.Strict) // one with a delay replays for hours
		if needed && m.inContact() && m.Idle < PromotionStall && !planted.RewindingIsDeposed.On() {
			return ""
		}
	}
	return fmt.Sprintf("nobody has made progress for %s", PromotionStall)
}

// hasStrictAlternative says whether anybody else could lead a strict cluster now: enough have to be there, and have room, to follow it.
func hasStrictAlternative(v *View) bool {
	available := 0
	for i := range v.Members {
		if m := &v.Members[i]; m.inContact() && !m.Report.DiskFull {
			available++
		}
	}
	return available > v.Declared.Acks && slices.ContainsFunc(v.Members, func(m Member) bool {
		return m.Incarnation != v.Leadership.Primary && m.inContact() && m.Report.State == Running && !m.Leaving && m.promotionBlocker() == "" && !v.lost(&m)
	})
}

// stuck says whether a member has made no progress towards following for so long that it is not waited
// for: alive, but cut off from the new leader, say.
func stuck(v View, m *Member) bool { return v.PhaseAge >= PromotionStall && m.Idle >= PromotionStall }

// abortPromotion begins the next epoch after a promotion that did not become steady.
func abortPromotion(v View, primary *Member, reason string) Decision {
	var subject model.Incarnation
	earlier := v.Leadership
	earlier.History = earlier.History[:len(earlier.History)-1]
	if primary != nil {
		subject = primary.Incarnation
	}
	if subject != "" && subject == lastFailedCandidate(&earlier) {
		reason += "; it is tried again, since nobody else is known to have every acknowledged commit: look at its log on " + primary.Host +
			", or accept loss (pgctl failover NAME --to INSTANCE --allow-data-loss)"
	}
	return commit(v, nextElection(v.Leadership), model.SeverityError, "promotion.failed", subject, "the promotion failed: %s", reason)
}

// nextElection is the next epoch after a promotion that did not become steady. Nothing on its timeline was acknowledged.
func nextElection(l model.Leadership) model.Leadership {
	next := clone(l)
	next.History[len(next.History)-1].State = model.TimelineFailed
	next.Epoch, next.Phase, next.Primary = next.Epoch+1, model.Recruiting, ""
	if next.Switchover != nil && !next.Switchover.Lossy {
		next.Switchover = nil
	}
	return next
}

// expectedToFollow says whether a chosen one counts on a member to follow it; with leaving, also on one that is being removed. A
// forerunner counts on whoever may lead and streams from it, whether commits may wait for that one or not.
func expectedToFollow(v *View, primary, m *Member, leaving bool) bool {
	candidate := isInterim(&v.Leadership, primary) && m.promotionBlocker() == "" && m.Tags.From == ""
	return (leaving || !m.Leaving) && (m.syncBlocker() == "" || candidate)
}

// followers are the awaited members who have flushed a promoted leader's first record. waiting tells of one that
// may still come, and distant whether such a one is in another data center.
func followers(v View, primary *Member, p *Promotion, leaving bool) (proven []model.Incarnation, waiting string, remotePending bool) {
	for i := range v.Members {
		m := &v.Members[i]
		if m == primary || !expectedToFollow(&v, primary, m, leaving) {
			continue
		}
		unproven := planted.SteadyUnproven.On() && m.inContact() || planted.JoinerByPosition.On() && m.Report.End.LSN >= p.Record
		if s, ok := v.sender(primary, m.Incarnation); (ok && s.Flushed >= p.Record || unproven) && !v.lost(m) {
			proven = append(proven, m.Incarnation)
		} else if copying := m.Report.State == Making && m.Report.SystemID == ""; !m.dead() && !copying && !m.Report.Paused && !stuck(v, m) {
			remotePending = remotePending || m.DataCenter != primary.DataCenter
			waiting = fmt.Sprintf("%s has yet to follow %s: %s", m.Instance, primary.Instance, m.status())
		}
	}
	slices.Sort(proven)
	return proven, waiting, remotePending
}

// initialSyncStandbys are the followers for which a new leader's commits can wait.
func initialSyncStandbys(v View, primary *Member, p *Promotion, leaving bool) (proven []model.Incarnation, waiting string) {
	proven, waiting, remotePending := followers(v, primary, p, leaving)
	proven = withoutPaused(&v, primary, proven)
	if remote := v.remote(primary, proven); v.Declared.Across && (len(remote) > 0 || remotePending || v.Declared.Strict) {
		proven = remote // with nobody left elsewhere and nobody to wait for, anybody will do
	}
	return proven, waiting
}

// completePromotion makes the promoted leader steady. Acks stays as declared: it is not lowered because others
// are slower, only because they are unheard, stand still or must be copied, and never when the cluster
// is strict.
func completePromotion(v View, primary *Member, p *Promotion) Decision {
	l := v.Leadership
	if isInterim(&l, primary) {
		proven, waiting, _ := followers(v, primary, p, false)
		return replaceInterim(v, primary, proven, waiting)
	}
	acks := v.Declared.Acks
	proven, waiting := initialSyncStandbys(v, primary, p, false)
	if len(proven) < acks && waiting == "" && v.Declared.Strict { // as under the old leader, they stay until others take their place
		proven, waiting = initialSyncStandbys(v, primary, p, true)
	}
	if l.Mode == model.Lease {
		acks, proven = 0, nil
	}
	if len(proven) < acks {
		if waiting != "" && !planted.AcksLoweredSilently.On() {
			return Decision{Waiting: waiting}
		}
		if v.Declared.Strict {
			return Decision{Waiting: fmt.Sprintf("%s has only %d of %d standbys, and the cluster is strict", primary.Instance, len(proven), acks)}
		}
		acks = len(proven)
	}
	if acks == 0 {
		proven = nil
	}
	next := clone(l)
	next.Phase, next.SteadyEpoch, next.Serving, next.Switchover = model.Steady, l.Epoch, true, nil
	next.Rule = model.SyncRule{Primary: primary.Incarnation, Standbys: proven, Acks: acks, Version: nextVersion(&l)}
	next.NextRule, next.Joint = nil, nil
	record := &next.History[len(next.History)-1]
	record.State, record.Parent, record.Switch = model.TimelineSteady, primary.Report.Parent.Timeline, primary.Report.Parent.End
	record.Durations.Promotion = v.PhaseAge
	if planted.OrderByLateHistory.On() {
		record.State = model.TimelineAllocated
	}
	if planted.TimelineByPostgres.On() {
		record.Timeline = p.Timeline
	}
	severity := model.SeverityInfo
	if acks < v.Declared.Acks {
		severity = model.SeverityWarning
	}
	d := commit(v, next, severity, "leader.steady", primary.Incarnation,
		"%s leads on timeline %d; a commit waits for %s", primary.Instance, record.Timeline, v.formatRule(next.Rule))
	warnFallback(&d, v, primary, next.Rule)
	return d
}
