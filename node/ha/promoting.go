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

// try has a member promoted. The more often that has failed since somebody led, the longer it waits before the next time, unless
// an operator asks: each adds to the history of timelines, which has to fit into an entry of the store's log.
func try(v View, m *Member, why string) Decision {
	failed := 0
	for _, r := range v.Leadership.History {
		if r.State == model.TimelineFailed && r.Epoch > v.Leadership.SteadyEpoch && r.Primary == m.Incarnation {
			failed++
		}
	}
	wait, p := min(time.Duration(failed-3)*time.Second, PromotionPause), v.Leadership.Switchover
	if failed > VainPromotions {
		wait = LastPause
	}
	if v.PhaseAge < wait && (p == nil || p.To != m.Incarnation) && !planted.FailedPromotionRepeats.On() {
		return Decision{Waiting: fmt.Sprintf("%s could not be promoted %d times; the next attempt is %s after the last one, or at once with "+
			"pgctl failover %s --to %s", m.Instance, failed, wait, v.Leadership.Cluster, m.Instance)}
	}
	return promote(v, m, why)
}

// promote orders a member to lead, on a timeline number that was never given out or seen.
func promote(v View, best *Member, why string) Decision {
	next := clone(v.Leadership)
	if p := next.Switchover; p != nil && p.From == "" { // the store was restored, and may not know the timeline
		enter(&next, best)
	}
	number := highestTimeline(v, next.History) + 1
	if p := next.Switchover; p != nil && p.Lossy {
		why = model.ReasonDataLossAccepted + ": " + why
	}
	next.Phase, next.Primary = model.Promoting, best.Incarnation
	next.History = append(next.History, model.TimelineRecord{
		Timeline: number, Epoch: next.Epoch, Primary: best.Incarnation,
		Parent: best.position().Timeline, State: model.TimelineAllocated, Reason: why,
		Durations: model.FailoverDurations{Detection: next.DetectionTime, Election: v.PhaseAge},
	})
	for i := range next.History { // for Rank: where a promotion that failed had begun
		if r := &next.History[i]; r.Timeline == best.position().Timeline && r.State != model.TimelineSteady {
			r.Parent, r.Switch = best.Report.Parent.Timeline, best.Report.Parent.End
		}
	}
	d := commit(v, next, model.SeverityInfo, "leader.chosen", best.Incarnation, "%s; it is promoted to timeline %d", why, number)
	for i := range v.Members {
		if m := &v.Members[i]; m != best && m.rolledBack() {
			d.Events = append(d.Events, event(v, model.SeverityWarning, "pledge.refused", m.Incarnation, "the election did without %s", m.asItWas()))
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
	leader := v.member(l.Primary)
	if len(l.History) == 0 {
		return Decision{Waiting: "the history of its timelines is empty: nothing was ordered"}
	}
	if v.Request != nil && !v.Request.Failover { // that waits: where nobody can be promoted, there are only moments between two attempts
		return Decision{Answer: model.Errorf(model.CodeConflict, "a promotion is under way").WithHint("try again when it has ended")}
	}
	if why := promotionFailed(v, leader); why != "" {
		return startOver(v, leader, why)
	}
	p := promoted(v, leader)
	if p == nil || !leader.fresh() { // a rule that leaves others out would make it needed, and it may be lost
		return Decision{Waiting: leader.Instance + " is being promoted: " + leader.situation()}
	}
	if record := l.History[len(l.History)-1]; p.Timeline != record.Timeline && !planted.TimelineByPostgres.On() {
		return startOver(v, leader, fmt.Sprintf("it took timeline %d instead of %d", p.Timeline, record.Timeline))
	}
	d := settle(v, leader, p)
	if v.Request != nil && d.Next != nil && d.Next.Phase == model.Steady { // it was about a cluster without a leader
		d.Answer = model.Errorf(model.CodeConflict, "%s has just become the leader", leader.Instance)
	}
	d.Replace = unusable(v) // a strict cluster may need them, copied anew, before anybody can lead
	return d
}

// promoted is what the chosen one says of its promotion, or nil. One whose server went down since does not know where
// its timeline began.
func promoted(v View, leader *Member) *Promotion {
	if p := leader.Report.Promoted; p != nil && p.Epoch == v.Leadership.Epoch && leader.Report.State == Running {
		return p
	}
	return nil
}

// promotionFailed says why the chosen one cannot become steady, or "".
func promotionFailed(v View, leader *Member) string {
	switch {
	case leader == nil:
		return "the chosen instance exists no more"
	case leader.Age > leader.detect():
		return fmt.Sprintf("the host of %s has been silent for %s", leader.Instance, leader.Age.Round(Tick))
	case !leader.fresh():
		return ""
	case leader.Report.Failed != "" || leader.Report.IncarnationLost != "":
		return leader.Instance + ": " + leader.Report.Failed + leader.Report.IncarnationLost
	case still(v, leader) && leader.Report.State != Running: // also one that was promoted before it went down
		return fmt.Sprintf("%s has not come up, without progress for %s", leader.Instance, PromotionStall)
	}
	if done := promoted(v, leader) != nil && (!v.Declared.Strict || !rivaled(&v)); v.PhaseAge < PromotionStall || done && !planted.RewindingIsDeposed.On() {
		return "" // once it is promoted, it goes on without those who stand still: another leader would not move them
	}
	for i := range v.Members {
		m := &v.Members[i]
		needed := m == leader || awaited(&v, leader, m, v.Declared.Strict) // one with a delay replays for hours
		if needed && m.fresh() && m.Idle < PromotionStall && !planted.RewindingIsDeposed.On() {
			return ""
		}
	}
	return fmt.Sprintf("nobody has made progress for %s", PromotionStall)
}

// rivaled says whether anybody else could lead a strict cluster now: enough have to be there, and have room, to follow it.
func rivaled(v *View) bool {
	there := 0
	for i := range v.Members {
		if m := &v.Members[i]; m.fresh() && !m.Report.DiskFull {
			there++
		}
	}
	return there > v.Declared.Acks && slices.ContainsFunc(v.Members, func(m Member) bool {
		return m.Incarnation != v.Leadership.Primary && m.fresh() && m.Report.State == Running && !m.Leaving && m.revoked() == "" && !v.lost(&m)
	})
}

// still says whether a member has made no progress towards following for so long that it is not waited
// for: alive, but cut off from the new leader, say.
func still(v View, m *Member) bool { return v.PhaseAge >= PromotionStall && m.Idle >= PromotionStall }

// startOver begins the next epoch after a promotion that did not become steady.
func startOver(v View, leader *Member, why string) Decision {
	var about model.Incarnation
	earlier := v.Leadership
	earlier.History = earlier.History[:len(earlier.History)-1]
	if leader != nil {
		about = leader.Incarnation
	}
	if about != "" && about == failedLast(&earlier) {
		why += "; it is tried again, since nobody else is known to have every acknowledged commit: look at its log on " + leader.Host +
			", or accept loss (pgctl failover NAME --to INSTANCE --allow-data-loss)"
	}
	return commit(v, electAgain(v.Leadership), model.SeverityError, "promotion.failed", about, "the promotion failed: %s", why)
}

// electAgain is the next epoch after a promotion that did not become steady. Nothing on its timeline was acknowledged.
func electAgain(l model.Leadership) model.Leadership {
	next := clone(l)
	next.History[len(next.History)-1].State = model.TimelineFailed
	next.Epoch, next.Phase, next.Primary = next.Epoch+1, model.Recruiting, ""
	if next.Switchover != nil && !next.Switchover.Lossy {
		next.Switchover = nil
	}
	return next
}

// awaited says whether a chosen one counts on a member to follow it; with leaving, also on one that is being removed. A
// forerunner counts on whoever may lead and streams from it, whether commits may wait for that one or not.
func awaited(v *View, leader, m *Member, leaving bool) bool {
	heir := runsAhead(&v.Leadership, leader) && m.revoked() == "" && m.Tags.From == ""
	return (leaving || !m.Leaving) && (m.idler() == "" || heir)
}

// followers are the awaited members who have flushed a promoted leader's first record. waiting tells of one that
// may still come, and distant whether such a one is in another data center.
func followers(v View, leader *Member, p *Promotion, leaving bool) (proven []model.Incarnation, waiting string, distant bool) {
	for i := range v.Members {
		m := &v.Members[i]
		if m == leader || !awaited(&v, leader, m, leaving) {
			continue
		}
		unproven := planted.SteadyUnproven.On() && m.fresh() || planted.JoinerByPosition.On() && m.Report.End.LSN >= p.Record
		if s, ok := v.sender(leader, m.Incarnation); (ok && s.Flushed >= p.Record || unproven) && !v.lost(m) {
			proven = append(proven, m.Incarnation)
		} else if copying := m.Report.State == Making && m.Report.SystemID == ""; !m.dead() && !copying && !m.Report.Paused && !still(v, m) {
			distant = distant || m.DataCenter != leader.DataCenter
			waiting = fmt.Sprintf("%s has yet to follow %s: %s", m.Instance, leader.Instance, m.situation())
		}
	}
	slices.Sort(proven)
	return proven, waiting, distant
}

// firstStandbys are the followers for which a new leader's commits can wait.
func firstStandbys(v View, leader *Member, p *Promotion, leaving bool) (proven []model.Incarnation, waiting string) {
	proven, waiting, distant := followers(v, leader, p, leaving)
	proven = withoutPaused(&v, leader, proven)
	if far := v.far(leader, proven); v.Declared.Across && (len(far) > 0 || distant || v.Declared.Strict) {
		proven = far // with nobody left elsewhere and nobody to wait for, anybody will do
	}
	return proven, waiting
}

// settle makes the promoted leader steady. Acks stays as declared: it is not lowered because others
// are slower, only because they are unheard, stand still or must be copied, and never when the cluster
// is strict.
func settle(v View, leader *Member, p *Promotion) Decision {
	l := v.Leadership
	if runsAhead(&l, leader) {
		proven, waiting, _ := followers(v, leader, p, false)
		return relieve(v, leader, proven, waiting)
	}
	acks := v.Declared.Acks
	proven, waiting := firstStandbys(v, leader, p, false)
	if len(proven) < acks && waiting == "" && v.Declared.Strict { // as under the old leader, they stay until others take their place
		proven, waiting = firstStandbys(v, leader, p, true)
	}
	if l.Mode == model.Lease {
		acks, proven = 0, nil
	}
	if len(proven) < acks {
		if waiting != "" && !planted.AcksLoweredSilently.On() {
			return Decision{Waiting: waiting}
		}
		if v.Declared.Strict {
			return Decision{Waiting: fmt.Sprintf("%s has only %d of %d standbys, and the cluster is strict", leader.Instance, len(proven), acks)}
		}
		acks = len(proven)
	}
	if acks == 0 {
		proven = nil
	}
	next := clone(l)
	next.Phase, next.SteadyEpoch, next.Serving, next.Switchover = model.Steady, l.Epoch, true, nil
	next.Rule = model.SyncRule{Primary: leader.Incarnation, Standbys: proven, Acks: acks, Version: nextVersion(&l)}
	next.NextRule, next.Joint = nil, nil
	record := &next.History[len(next.History)-1]
	record.State, record.Parent, record.Switch = model.TimelineSteady, leader.Report.Parent.Timeline, leader.Report.Parent.End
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
	d := commit(v, next, severity, "leader.steady", leader.Incarnation,
		"%s leads on timeline %d; a commit waits for %s", leader.Instance, record.Timeline, v.ruleText(next.Rule))
	tellFallback(&d, v, leader, next.Rule)
	return d
}
