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
		return failoverByHand(v)
	}
	if handing(&l) {
		return handOver(v, old)
	}
	if why := overtaken(v); why != "" {
		next := clone(l)
		next.Switchover = nil
		return commit(v, next, model.SeverityError, "failover.forgotten", l.Switchover.To, "%s, which an operator wanted to lead, %s", v.nameOf(l.Switchover.To), why)
	}
	if resumable(v, old) {
		return resume(v, old)
	}
	recruits, incarnations := recruitsOf(v)
	fetch := fetching(v, incarnations)
	if fetch.Next != nil {
		return fetch
	}
	if l.Mode == model.Quorum && !recruited(&l, incarnations) && (l.Switchover == nil || !l.Switchover.Lossy) {
		return Decision{Waiting: cmp.Or(fetch.Waiting, missingFor(v, Binding(&l), incarnations))}
	}
	if l.RequiresLease() {
		if waiting := leaseHolds(v, recruits); waiting != "" {
			return Decision{Waiting: cmp.Or(fetch.Waiting, waiting)}
		}
	}
	if p := l.Switchover; p != nil && !incarnations[p.To] && v.PhaseAge < SwitchoverWithin {
		if to := v.member(p.To); to != nil && to.fresh() {
			return Decision{Waiting: "waits for the pledge of " + to.Instance}
		}
	}
	return elect(v, recruits, incarnations, fetch)
}

// elect has the best of enough recruits promoted. Where nobody can lead who has everything, or the only one that may could
// not be promoted, another one gets what it lacks first.
func elect(v View, recruits []*Member, incarnations Incarnations, fetch Decision) Decision {
	best, waiting := choose(v, recruits)
	from, lacks := lacksEnd(v, incarnations, best)
	again := best != nil && best.Incarnation == failedLast(&v.Leadership)
	if again {
		waiting = best.Instance + " could not be promoted"
	}
	switch {
	case lacks:
		return Decision{Waiting: "nobody else has the end of the log of " + from.Instance + ": waits for its pledge"}
	case best != nil && !again:
		return try(v, best, furthestOf(best, recruits))
	case fetch.Waiting != "":
		return fetch
	case v.PhaseAge < ElectionRest && expected(v, incarnations):
		return Decision{Waiting: waiting + "; the others have a moment to pledge"}
	}
	if d, behind := catchUp(v, recruits, best); behind {
		return d
	}
	if ahead := forerunner(v, recruits); ahead != nil {
		return try(v, ahead, furthestOf(ahead, recruits)+", must not lead, and is to be followed by those who may")
	}
	if best == nil {
		return Decision{Waiting: waiting}
	}
	return try(v, best, furthestOf(best, recruits))
}

func furthestOf(m *Member, recruits []*Member) string {
	return fmt.Sprintf("%s is the furthest of %d that pledged, at %s", m.Instance, len(recruits), m.Report.Promise.Position)
}

// lacksEnd says whether the leader that stopped for a switchover has more than the best recruit, and is about to pledge.
// What it has more was acknowledged, where commits wait for nobody.
func lacksEnd(v View, incarnations Incarnations, best *Member) (from *Member, lacks bool) {
	p := v.Leadership.Switchover
	if p == nil || p.Lossy || best == nil || incarnations[p.From] || v.PhaseAge > SwitchoverWithin {
		return nil, false
	}
	from = v.member(p.From)
	return from, from != nil && from.fresh() && best.Report.Promise.Position.Compare(p.StoppedAt) < 0
}

// overtaken says why whom an operator wanted to lead, accepting loss, is not waited for any more, or "": its data is lost,
// or it does not pledge or cannot be promoted, and enough others have pledged to lose nothing.
func overtaken(v View) string {
	p, to := v.Leadership.Switchover, (*Member)(nil)
	if p != nil {
		to = v.member(p.To)
	}
	why := "could not be promoted"
	switch {
	case p == nil || !p.Lossy:
		return ""
	case !v.usable(p.To):
		return "has lost its data"
	case failedLast(&v.Leadership) == p.To:
	case min(v.PhaseAge, to.Idle) >= PromotionStall && (to.Report.Promise == nil || to.Report.Promise.Epoch < v.Leadership.Epoch):
		why = "does not pledge"
	default:
		return ""
	}
	v.Leadership = clone(v.Leadership)
	v.Leadership.Switchover = nil
	if _, incarnations := recruitsOf(v); !recruited(&v.Leadership, incarnations) {
		return ""
	}
	return why + "; enough have pledged to choose without loss"
}

// expected says whether somebody in contact who may lead has not pledged yet.
func expected(v View, incarnations Incarnations) bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool {
		return m.fresh() && !incarnations[m.Incarnation] && m.revoked() == "" && m.Report.IncarnationLost == "" && (m.Report.State == Running || m.Report.State == Starting)
	})
}

// failedLast is whose promotion was the last and failed, if that was since the last steady epoch.
func failedLast(l *model.Leadership) model.Incarnation {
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
	if old == nil || !old.fresh() || relieved(&v, old) {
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
	if r.End.Compare(old.Had) < 0 { // its host was put back, memory and all
		return false
	}
	return !madeByHand(&v.Leadership, old.Incarnation, r.End.Timeline) && r.Primary && r.State == Running && r.Failed == "" && r.IncarnationLost == "" &&
		r.ProofAge+old.Age < min(v.PhaseAge, StillWell)
}

// madeByHand says whether a life that led is a primary on a timeline that was not given to it: somebody
// promoted it after it had stopped, or the store was restored and does not know the timeline. It does not go on leading.
func madeByHand(l *model.Leadership, incarnation model.Incarnation, t model.Timeline) bool {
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
	all, incarnations := pledged(v)
	if l.Mode != model.Quorum || l.Switchover != nil && l.Switchover.Lossy {
		return all, incarnations
	}
	for _, failed := range []model.Incarnation{failedLast(l), ""} {
		var others []*Member
		able, lead := Incarnations{}, false
		for _, m := range all {
			if wanted := l.Switchover != nil && l.Switchover.To == m.Incarnation; wanted || m.Incarnation != failed && !hoards(l, m) {
				others, able[m.Incarnation], lead = append(others, m), true, lead || wanted || m.revoked() == ""
			}
		}
		if lead && recruited(l, able) {
			return others, able
		}
	}
	return all, incarnations
}

// hoards says whether what a recruit has more than others may have to stay there: its disk is full, it may not lead and takes
// no sessions, or somebody has tried in vain to fetch that.
func hoards(l *model.Leadership, m *Member) bool {
	return m.Report.DiskFull || m.Report.Unasked && m.revoked() != "" || l.CatchUp != nil && l.CatchUp.Abandoned && l.CatchUp.From == m.Incarnation
}

// pledged are the members whose pledge counts.
func pledged(v View) ([]*Member, Incarnations) {
	var recruits []*Member
	incarnations := Incarnations{}
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Promise
		planned := v.Leadership.Switchover
		named := planned != nil && planned.Lossy && planned.To == m.Incarnation // an operator knows what it is
		if m.fresh() && p != nil && p.Epoch == v.Leadership.Epoch && p.Position.Known() && (named || !foreign(v.Leadership, m) && !m.rolledBack()) &&
			m.Report.IncarnationLost == "" && m.Report.State != Making && m.Report.State != Absent &&
			(v.Leadership.SystemID == "" || m.Report.SystemID == v.Leadership.SystemID) && eligible(v, m) {
			recruits = append(recruits, m)
			incarnations[m.Incarnation] = true
		}
	}
	return recruits, incarnations
}

// foreign says whether the member's log is of a timeline that was never given out, or left its parent
// elsewhere than the life that was given the number: somebody promoted by hand.
func foreign(l model.Leadership, m *Member) bool {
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
func decideRequest(v View, leader *Member) Decision {
	l, r := v.Leadership, v.Request
	if r.Failover {
		if why, failed := leaderFailed(&v, leader); !failed {
			return Decision{Answer: model.Errorf(model.CodeRefused, "the leader %s is not known to have failed %s", v.nameOf(l.Primary), why).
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
		case endangered(v) != nil:
			return Decision{Answer: endangered(v)}
		}
		return startRecruiting(v, &model.Switchover{From: l.Primary, To: r.To, Released: true, Lossy: r.Lossy}, "an operator ordered a failover")
	}
	_, failed := leaderFailed(&v, leader) // then an order that cannot be carried out must not hold up what ends that
	switch to := v.member(r.To); {
	case leader == nil || !leader.fresh() || failed && !cramped(leader):
		return Decision{Answer: model.Errorf(model.CodeConflict, "the leader is not well; a switchover needs it to stop in an orderly way").
			WithHint("if it is dead, pgctl failover NAME --to INSTANCE")}
	case r.To == l.Primary && r.To != "":
		return Decision{Answer: model.Errorf(model.CodeConflict, "%s is the leader already", to.Instance)}
	case l.NextRule != nil && !wedged(&l, leader):
		d := upkeep(v, leader)
		d.Waiting = "a switchover begins when the rule change under way is confirmed"
		return d
	case r.To == "":
		if heir := heirOf(v, leader); heir != nil {
			return startRecruiting(v, plan(leader, heir), ordered(r, heir))
		}
		return Decision{Answer: model.Errorf(model.CodeConflict, "no standby can take over now").WithHint("see pgctl status %s", l.Cluster)}
	case to == nil:
		return Decision{Answer: model.Errorf(model.CodeNotFound, "there is no such instance").At("to")}
	default:
		if why := ready(v, leader, to); why != "" {
			return Decision{Answer: model.Errorf(model.CodeConflict, "%s cannot take over now: %s", to.Instance, why)}
		}
		return startRecruiting(v, plan(leader, to), ordered(r, to))
	}
}

// ordered says for people who wants a switchover.
func ordered(r *Request, to *Member) string {
	return cmp.Or(r.Why, "an operator ordered a switchover") + " to " + to.Instance
}

func plan(from, to *Member) *model.Switchover {
	return &model.Switchover{From: from.Incarnation, To: to.Incarnation, Timeout: SwitchoverWithin}
}

// ready says why a member cannot take over in a switchover, or "".
func ready(v View, leader, m *Member) string {
	if !m.fresh() {
		return "it is not in contact"
	}
	if why := m.revoked(); why != "" { // first, since it does not pass
		return why
	}
	s, ok := v.sender(leader, m.Incarnation)
	if !ok {
		return "it does not stream from the leader: " + m.situation()
	}
	if s.Flushed > 0 && s.Flushed+backlogMost < leader.Report.End.LSN {
		return "it has more than 64 MB left to receive"
	}
	if m.Leaving {
		return "it is being removed"
	}
	return m.backlog()
}

func startRecruiting(v View, p *model.Switchover, why string) Decision {
	next := clone(v.Leadership)
	next.Epoch, next.Phase, next.Primary, next.Switchover, next.DetectionTime = next.Epoch+1, model.Recruiting, "", p, 0
	d := commit(v, next, model.SeverityInfo, "switchover.started", p.From, "%s", why)
	d.Done = true
	return d
}

// failoverByHand is the way out of a state that nothing automatic may end.
func failoverByHand(v View) Decision {
	l, r := v.Leadership, v.Request
	to := v.member(r.To)
	switch {
	case !r.Failover:
		return Decision{Answer: model.Errorf(model.CodeConflict, "a change of leadership is under way already")}
	case to == nil:
		return Decision{Answer: model.Errorf(model.CodeInvalid, "a failover by hand needs the instance that is to lead").At("to")}
	case l.Phase == model.Unknown:
		if refused := rival(v, to); refused != nil {
			return Decision{Answer: refused}
		}
		return leadRestored(v, to)
	case l.Switchover != nil && l.Switchover.To == r.To && l.Switchover.Lossy == r.Lossy:
		return Decision{Done: true}
	}
	if _, incarnations := recruitsOf(v); !r.Lossy && l.Mode == model.Quorum && !recruited(&l, incarnations) {
		return Decision{Answer: model.Errorf(model.CodeRefused, "acknowledged commits could be lost: %s", missingFor(v, Binding(&l), incarnations)).
			WithHint("--allow-data-loss accepts that")}
	}
	if refused := endangered(v); refused != nil {
		return Decision{Answer: refused}
	}
	next := clone(l)
	if handing(&l) {
		next.Epoch++
	}
	next.Switchover, next.CatchUp = &model.Switchover{From: l.Rule.Primary, To: r.To, Released: true, Lossy: r.Lossy}, nil
	d := commit(v, next, model.SeverityError, "failover.byhand", r.To, "an operator decided that %s leads", to.Instance)
	d.Done = true
	return d
}
