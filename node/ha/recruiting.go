package ha

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// decideRecruiting waits until enough instances have pledged, then chooses the furthest of them; or
// gives the leadership back to the old leader, if that turns out to be well and nobody was chosen.
func decideRecruiting(v View) Decision {
	l := v.Leadership
	old := v.member(l.Rule.Primary)
	if v.Request != nil {
		return manualFailover(v)
	}
	if directSwitchover(&l) {
		return decideSwitchover(v, old)
	}
	if reason := cancelFailoverReason(v); reason != "" {
		next := clone(l)
		next.Switchover = nil
		return commit(v, next, model.SeverityError, "failover.forgotten", l.Switchover.To, "%s, which an operator wanted to lead, %s", v.nameOf(l.Switchover.To), reason)
	}
	if resumable(v, old) {
		return resume(v, old)
	}
	recruits, incarnations := recruitsOf(v)
	catchUp := monitorCatchUp(v, incarnations)
	if catchUp.Next != nil {
		return catchUp
	}
	if l.Mode == model.Quorum && !hasElectionQuorum(&l, incarnations) && (l.Switchover == nil || !l.Switchover.Lossy) {
		return Decision{Waiting: cmp.Or(catchUp.Waiting, missingQuorumReason(v, Binding(&l), incarnations))}
	}
	if l.RequiresLease() {
		if waiting := leaseWaitReason(v, recruits); waiting != "" {
			return Decision{Waiting: cmp.Or(catchUp.Waiting, waiting)}
		}
	}
	if p := l.Switchover; p != nil && !incarnations[p.To] && v.PhaseAge < SwitchoverWithin {
		if to := v.member(p.To); to != nil && to.inContact() {
			return Decision{Waiting: "waits for the pledge of " + to.Instance}
		}
	}
	return elect(v, recruits, incarnations, catchUp)
}

// elect has the best of enough recruits promoted. Where nobody can lead who has everything, or the only one that may could
// not be promoted, another one gets what it lacks first.
func elect(v View, recruits []*Member, incarnations Incarnations, catchUp Decision) Decision {
	best, waiting := chooseCandidate(v, recruits)
	from, lacks := missesFinalWAL(v, incarnations, best)
	again := best != nil && best.Incarnation == lastFailedCandidate(&v.Leadership)
	if again {
		waiting = best.Instance + " could not be promoted"
	}
	switch {
	case lacks:
		return Decision{Waiting: "nobody else has the end of the log of " + from.Instance + ": waits for its pledge"}
	case best != nil && !again:
		return promoteWithBackoff(v, best, choiceReason(best, recruits))
	case catchUp.Waiting != "":
		return catchUp
	case v.PhaseAge < ElectionGracePeriod && candidatePending(v, incarnations):
		return Decision{Waiting: waiting + "; the others have a moment to pledge"}
	}
	if d, behind := planCatchUp(v, recruits, best); behind {
		return d
	}
	if ahead := interimPrimary(v, recruits); ahead != nil {
		return promoteWithBackoff(v, ahead, choiceReason(ahead, recruits)+", must not lead, and is to be followed by those who may")
	}
	if best == nil {
		return Decision{Waiting: waiting}
	}
	return promoteWithBackoff(v, best, choiceReason(best, recruits))
}

func choiceReason(m *Member, recruits []*Member) string {
	return fmt.Sprintf("%s is the furthest of %d that pledged, at %s", m.Instance, len(recruits), m.Report.Promise.Position)
}

// missesFinalWAL says whether the leader that stopped for a switchover has more than the best recruit, and is about to pledge.
// What it has more was acknowledged, where commits wait for nobody.
func missesFinalWAL(v View, incarnations Incarnations, best *Member) (from *Member, lacks bool) {
	p := v.Leadership.Switchover
	if p == nil || p.Lossy || best == nil || incarnations[p.From] || v.PhaseAge > SwitchoverWithin {
		return nil, false
	}
	from = v.member(p.From)
	return from, from != nil && from.inContact() && best.Report.Promise.Position.Compare(p.StoppedAt) < 0
}

// cancelFailoverReason says why whom an operator wanted to lead, accepting loss, is not waited for any more, or "": its data is lost,
// or it does not pledge or cannot be promoted, and enough others have pledged to lose nothing.
func cancelFailoverReason(v View) string {
	p, to := v.Leadership.Switchover, (*Member)(nil)
	if p != nil {
		to = v.member(p.To)
	}
	reason := "could not be promoted"
	switch {
	case p == nil || !p.Lossy:
		return ""
	case !v.usable(p.To):
		return "has lost its data"
	case lastFailedCandidate(&v.Leadership) == p.To:
	case min(v.PhaseAge, to.Idle) >= PromotionStall && (to.Report.Promise == nil || to.Report.Promise.Epoch < v.Leadership.Epoch):
		reason = "does not pledge"
	default:
		return ""
	}
	v.Leadership = clone(v.Leadership)
	v.Leadership.Switchover = nil
	if _, incarnations := recruitsOf(v); !hasElectionQuorum(&v.Leadership, incarnations) {
		return ""
	}
	return reason + "; enough have pledged to choose without loss"
}

// candidatePending says whether somebody in contact who may lead has not pledged yet.
func candidatePending(v View, incarnations Incarnations) bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool {
		return m.inContact() && !incarnations[m.Incarnation] && m.promotionBlocker() == "" && m.Report.IncarnationLost == "" && (m.Report.State == Running || m.Report.State == Starting)
	})
}

// lastFailedCandidate is whose promotion was the last and failed, if that was since the last steady epoch.
func lastFailedCandidate(l *model.Leadership) model.Incarnation {
	if len(l.History) == 0 || planted.FailedPromotionRepeats.On() {
		return ""
	}
	last := l.History[len(l.History)-1]
	if last.State != model.TimelineFailed || last.Epoch <= l.SteadyEpoch {
		return ""
	}
	return last.Primary
}

// resumable says whether the old leader is heard healthy by a proof younger than this phase, and
// nobody was chosen since its epoch.
func resumable(v View, old *Member) bool {
	if old == nil || !old.inContact() || diskFullFailoverPending(&v, old) {
		return false
	}
	if old.Report.StoreAge+old.Age >= v.PhaseAge { // it has heard no server since then, and would not hear that it leads on
		return false
	}
	if _, chosen := v.Leadership.Chosen(); chosen {
		return false
	}
	p := v.Leadership.Switchover
	if p != nil && p.StoppedAt.Known() {
		return false
	}
	r := old.Report
	if r.End.Compare(old.HighWater) < 0 { // its host was put back, memory and all
		return false
	}
	return !promotedExternally(&v.Leadership, old.Incarnation, r.End.Timeline) && r.Primary && r.State == Running && r.Failed == "" && r.IncarnationLost == "" &&
		r.ProofAge+old.Age < min(v.PhaseAge, MaxHealthCheckAge)
}

// promotedExternally says whether a life that led is a primary on a timeline that was not given to it: somebody
// promoted it after it had stopped, or the store was restored and does not know the timeline. It does not go on leading.
func promotedExternally(l *model.Leadership, incarnation model.Incarnation, t model.Timeline) bool {
	record, known := l.Record(t)
	return t != 0 && len(l.History) > 0 && (!known || record.Primary != incarnation)
}

// resume makes the old leader steady again in the new epoch, on the same timeline. What commits wait
// for stays; the names carry the new epoch, so the rule has to be confirmed again.
func resume(v View, old *Member) Decision {
	l := v.Leadership
	next := clone(l)
	again, joint := clone(l).Rule, Joint(Binding(&l), l.Rule)
	if planted.ResumingClearsJoint.On() {
		joint = l.Rule
	}
	again.Version = nextVersion(&l)
	next.Phase, next.Primary, next.SteadyEpoch, next.Switchover = model.Steady, old.Incarnation, l.Epoch, nil
	next.NextRule, next.Joint = &again, &joint
	if l.Mode == model.Lease {
		next.NextRule, next.Joint = nil, nil
		next.Rule = again
	}
	return commit(v, next, model.SeverityWarning, "leader.resumed", old.Incarnation,
		"%s was well all along and goes on leading", old.Instance)
}

// recruitsOf are the members whose pledge of this epoch was heard lately and can be trusted. Who could neither lead nor have
// others fetch its log is one of them only where the others are not enough, or none of them may lead: what it has more was
// not acknowledged. Who only could not be promoted last may be able to now, if it has to.
func recruitsOf(v View) ([]*Member, Incarnations) {
	l := &v.Leadership
	all, incarnations := promisedMembers(v)
	if l.Mode != model.Quorum || l.Switchover != nil && l.Switchover.Lossy {
		return all, incarnations
	}
	for _, failed := range []model.Incarnation{lastFailedCandidate(l), ""} {
		var others []*Member
		eligible, lead := Incarnations{}, false
		for _, m := range all {
			if wanted := l.Switchover != nil && l.Switchover.To == m.Incarnation; wanted || m.Incarnation != failed && !cannotShareWAL(l, m) {
				others, eligible[m.Incarnation], lead = append(others, m), true, lead || wanted || m.promotionBlocker() == ""
			}
		}
		if lead && hasElectionQuorum(l, eligible) {
			return others, eligible
		}
	}
	return all, incarnations
}

// cannotShareWAL says whether what a recruit has more than others may have to stay there: its disk is full, it may not lead and takes
// no sessions, or somebody has tried in vain to fetch that.
func cannotShareWAL(l *model.Leadership, m *Member) bool {
	return m.Report.DiskFull || m.Report.Unasked && m.promotionBlocker() != "" || l.CatchUp != nil && l.CatchUp.Abandoned && l.CatchUp.From == m.Incarnation
}

// promisedMembers are the members whose pledge counts.
func promisedMembers(v View) ([]*Member, Incarnations) {
	var recruits []*Member
	incarnations := Incarnations{}
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Promise
		switchover := v.Leadership.Switchover
		named := switchover != nil && switchover.Lossy && switchover.To == m.Incarnation // an operator knows what it is
		if m.inContact() && p != nil && p.Epoch == v.Leadership.Epoch && p.Position.Known() && (named || !onForeignTimeline(v.Leadership, m) && !m.rolledBack()) &&
			m.Report.IncarnationLost == "" && m.Report.State != Making && m.Report.State != Absent &&
			(v.Leadership.SystemID == "" || m.Report.SystemID == v.Leadership.SystemID) && failsafeEligible(v, m) {
			recruits = append(recruits, m)
			incarnations[m.Incarnation] = true
		}
	}
	return recruits, incarnations
}

// onForeignTimeline says whether the member's log is of a timeline that was never given out, or left its parent
// elsewhere than the life that was given the number: somebody promoted by hand.
func onForeignTimeline(l model.Leadership, m *Member) bool {
	if m.Report.Promise.Foreign || planted.StrayRecruited.On() {
		return !planted.StrayRecruited.On()
	}
	record, known := l.Record(m.Report.Promise.Position.Timeline)
	if !known || record.State == model.TimelineForeign {
		return true
	}
	if record.Parent != 0 && record.Parent != m.Report.Parent.Timeline {
		return true
	}
	return record.Switch != 0 && record.Switch != m.Report.Parent.End
}

// decideRequest takes up what an operator asked of a steady cluster.
func decideRequest(v View, primary *Member) Decision {
	l, r := v.Leadership, v.Request
	if r.Failover {
		if reason, failed := primaryFailed(&v, primary); !failed {
			return Decision{Answer: model.Errorf(model.CodeRefused, "the leader %s is not known to have failed %s", v.nameOf(l.Primary), reason).
				WithHint("use pgctl switchover")}
		}
		switch missing, enough := canRecruit(v); {
		case r.To != "" && v.member(r.To) == nil:
			return Decision{Answer: model.Errorf(model.CodeNotFound, "there is no such instance").At("to")}
		case r.Lossy && r.To != "" && !v.usable(r.To):
			return Decision{Answer: model.Errorf(model.CodeRefused, "%s has lost its data", v.nameOf(r.To)).At("to")}
		case r.Lossy && r.To == "":
			return Decision{Answer: model.Errorf(model.CodeInvalid, "a failover that accepts loss needs the instance that is to lead").At("to")}
		case !r.Lossy && !enough:
			return Decision{Answer: model.Errorf(model.CodeRefused, "acknowledged commits could be lost: %s", missing)}
		case checkOldPrimaryFenced(v) != nil:
			return Decision{Answer: checkOldPrimaryFenced(v)}
		}
		return startRecruiting(v, &model.Switchover{From: l.Primary, To: r.To, Released: true, Lossy: r.Lossy}, "an operator ordered a failover")
	}
	_, failed := primaryFailed(&v, primary) // then an order that cannot be carried out must not hold up what ends that
	switch to := v.member(r.To); {
	case primary == nil || !primary.inContact() || failed && !runningDiskFull(primary):
		return Decision{Answer: model.Errorf(model.CodeConflict, "the leader is not well; a switchover needs it to stop in an orderly way").
			WithHint("if it is dead, pgctl failover NAME --to INSTANCE")}
	case r.To == l.Primary && r.To != "":
		return Decision{Answer: model.Errorf(model.CodeConflict, "%s is the leader already", to.Instance)}
	case l.NextRule != nil && !ruleChangeStuck(&l, primary):
		d := reconcileRule(v, primary)
		d.Waiting = "a switchover begins when the rule change under way is confirmed"
		return d
	case r.To == "":
		if candidate := switchoverCandidate(v, primary); candidate != nil {
			return startRecruiting(v, newSwitchover(primary, candidate), switchoverReason(r, candidate))
		}
		return Decision{Answer: model.Errorf(model.CodeConflict, "no standby can take over now").WithHint("see pgctl status %s", l.Cluster)}
	case to == nil:
		return Decision{Answer: model.Errorf(model.CodeNotFound, "there is no such instance").At("to")}
	default:
		if reason := switchoverBlocker(v, primary, to); reason != "" {
			return Decision{Answer: model.Errorf(model.CodeConflict, "%s cannot take over now: %s", to.Instance, reason)}
		}
		return startRecruiting(v, newSwitchover(primary, to), switchoverReason(r, to))
	}
}

// switchoverReason says for people who wants a switchover.
func switchoverReason(r *Request, to *Member) string {
	return cmp.Or(r.Why, "an operator ordered a switchover") + " to " + to.Instance
}

func newSwitchover(from, to *Member) *model.Switchover {
	return &model.Switchover{From: from.Incarnation, To: to.Incarnation, Timeout: SwitchoverWithin}
}

// switchoverBlocker says why a member cannot take over in a switchover, or "".
func switchoverBlocker(v View, primary, m *Member) string {
	if !m.inContact() {
		return "it is not in contact"
	}
	if reason := m.promotionBlocker(); reason != "" { // first, since it does not pass
		return reason
	}
	s, ok := v.sender(primary, m.Incarnation)
	if !ok {
		return "it does not stream from the leader: " + m.status()
	}
	if s.Flushed > 0 && s.Flushed+maxBacklog < primary.Report.End.LSN {
		return "it has more than 64 MB left to receive"
	}
	if m.Leaving {
		return "it is being removed"
	}
	return m.backlog()
}

func startRecruiting(v View, p *model.Switchover, reason string) Decision {
	next := clone(v.Leadership)
	next.Epoch, next.Phase, next.Primary, next.Switchover, next.DetectionTime = next.Epoch+1, model.Recruiting, "", p, 0
	d := commit(v, next, model.SeverityInfo, "switchover.started", p.From, "%s", reason)
	d.Done = true
	return d
}

// manualFailover is the way out of a state that nothing automatic may end.
func manualFailover(v View) Decision {
	l, r := v.Leadership, v.Request
	to := v.member(r.To)
	switch {
	case !r.Failover:
		return Decision{Answer: model.Errorf(model.CodeConflict, "a change of leadership is under way already")}
	case to == nil:
		return Decision{Answer: model.Errorf(model.CodeInvalid, "a failover by hand needs the instance that is to lead").At("to")}
	case l.Phase == model.Unknown:
		if refused := checkRestoreTarget(v, to); refused != nil {
			return Decision{Answer: refused}
		}
		return failoverAfterRestore(v, to)
	case l.Switchover != nil && l.Switchover.To == r.To && l.Switchover.Lossy == r.Lossy:
		return Decision{Done: true}
	}
	if _, incarnations := recruitsOf(v); !r.Lossy && l.Mode == model.Quorum && !hasElectionQuorum(&l, incarnations) {
		return Decision{Answer: model.Errorf(model.CodeRefused, "acknowledged commits could be lost: %s", missingQuorumReason(v, Binding(&l), incarnations)).
			WithHint("--allow-data-loss accepts that")}
	}
	if refused := checkOldPrimaryFenced(v); refused != nil {
		return Decision{Answer: refused}
	}
	next := clone(l)
	if directSwitchover(&l) {
		next.Epoch++
	}
	next.Switchover, next.CatchUp = &model.Switchover{From: l.Rule.Primary, To: r.To, Released: true, Lossy: r.Lossy}, nil
	d := commit(v, next, model.SeverityError, "failover.byhand", r.To, "an operator decided that %s leads", to.Instance)
	d.Done = true
	return d
}
