package ha

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// planCatchUp has a recruit fetch what it lacks, when none of the furthest may lead, or the only one that may (best) could not
// be promoted. When nothing comes of it for long, it is the next one's turn, or the next one's to give; and in the end
// best's once more. Or a forerunner's, if the last one never began: its agent knows of a fork that a restored store does not.
func planCatchUp(v View, recruits []*Member, best *Member) (Decision, bool) {
	l := v.Leadership
	furthest, behind := splitRecruits(v, recruits)
	var pairs []model.CatchUp
	for _, to := range behind {
		for _, from := range furthest {
			if isWALPrefix(&l, to, from) && !from.Report.Unasked {
				pairs = append(pairs, model.CatchUp{Incarnation: to.Incarnation, From: from.Incarnation})
			}
		}
	}
	turn, lastResort := 0, best == nil // only: there is no other way
	if last := l.CatchUp; last != nil {
		at := slices.Index(pairs, model.CatchUp{Incarnation: last.Incarnation, From: last.From})
		lastResort = lastResort && (last.Abandoned || interimPrimary(v, recruits) == nil)
		if at >= 0 && !last.Abandoned && (v.member(last.Incarnation).Idle < PromotionStall || len(pairs) == 1 && lastResort) {
			return Decision{Waiting: catchUpStatus(v)}, true
		}
		turn = at + 1
	}
	if turn == len(pairs) && lastResort {
		turn = 0
	}
	if turn >= len(pairs) {
		return Decision{}, false
	}
	next, pair := clone(l), pairs[turn]
	next.CatchUp = &pair
	return commit(v, next, model.SeverityInfo, "recruit.behind", pair.Incarnation, "%s may lead, and fetches first what %s has and it lacks",
		v.nameOf(pair.Incarnation), v.nameOf(pair.From)), true
}

// splitRecruits tells the furthest recruits from those who may lead and lack something, the best first: nobody where an operator
// said who leads, whatever it lacks.
func splitRecruits(v View, recruits []*Member) (furthest, behind []*Member) {
	if p := v.Leadership.Switchover; len(recruits) == 0 || p != nil && p.Lossy {
		return nil, nil
	}
	e := newElection(v, recruits)
	furthest, others := e.split()
	behind, _ = e.candidates(others)
	return furthest, behind
}

// interimPrimary is one of the furthest that must not lead, for whoever may and has left its history: only a promoted leader's
// can be rewound to. It is promoted, and nobody is let in; who follows it then leads in the next epoch.
func interimPrimary(v View, recruits []*Member) *Member {
	furthest, behind := splitRecruits(v, recruits)
	at := slices.IndexFunc(furthest, func(m *Member) bool { return isInterim(&v.Leadership, m) && m.Tags.Delay == 0 && !m.Report.DiskFull })
	if len(behind) == 0 || at < 0 {
		return nil
	}
	return furthest[at]
}

// isInterim says whether a chosen one is only to have others follow it.
func isInterim(l *model.Leadership, m *Member) bool {
	return m.Tags.NoFailover && (l.Switchover == nil || l.Switchover.To != m.Incarnation)
}

// replaceInterim begins the next epoch when somebody who may lead has everything that a forerunner has, and nobody else is about
// to follow it; or when nobody does for long: perhaps somebody has it all the same.
func replaceInterim(v View, primary *Member, proven []model.Incarnation, waiting string) Decision {
	candidate := slices.IndexFunc(proven, func(l model.Incarnation) bool { return v.member(l).promotionBlocker() == "" })
	initializing := slices.ContainsFunc(v.Members, func(m Member) bool { return m.inContact() && m.Report.State == Making })
	switch {
	case waiting != "":
		return Decision{Waiting: waiting}
	case candidate < 0 && (initializing || v.PhaseAge < PromotionStall):
		return Decision{Waiting: primary.Instance + " must not lead, and nobody who may has followed it yet"}
	case candidate < 0:
		return abortPromotion(v, primary, "it must not lead, and nobody who may follows it")
	}
	return commit(v, nextElection(v.Leadership), model.SeverityInfo, "leader.relieved", proven[candidate],
		"%s has everything that %s has, which must not lead", v.nameOf(proven[candidate]), primary.Instance)
}

// isWALPrefix says whether a recruit's log is a point of another's, as far as the store knows the histories: what it does
// not know the agent finds out.
func isWALPrefix(l *model.Leadership, to, from *Member) bool {
	if planted.CatchUpUncompared.On() {
		return true
	}
	own, at, parent := to.Report.Promise.Position, from.Report.Promise.Position, from.Report.Parent
	for at.Timeline > own.Timeline && parent.Timeline < at.Timeline {
		if parent.Timeline == 0 {
			return true
		}
		at = model.Position{Timeline: parent.Timeline, LSN: parent.End}
		record, _ := l.Record(at.Timeline)
		parent = model.TimelineSwitch{Timeline: record.Parent, End: record.Switch}
	}
	return at.Timeline == own.Timeline && own.LSN <= at.LSN
}

// monitorCatchUp says whether a recruit streams what it lacks, so that its pledge is not heard, and has it pledge again when
// nothing comes of that.
func monitorCatchUp(v View, incarnations Incarnations) Decision {
	c := v.Leadership.CatchUp
	if c == nil || incarnations[c.Incarnation] {
		return Decision{}
	}
	to := v.member(c.Incarnation)
	switch heard := to != nil && to.inContact(); {
	case c.Abandoned && heard && to.Idle < 2*PromotionStall: // without it nobody could tell whether the others are enough
		return Decision{Waiting: "waits for the pledge of " + to.Instance}
	case c.Abandoned:
		return Decision{}
	case heard && to.Idle < PromotionStall && incarnations[c.From]:
		return Decision{Waiting: catchUpStatus(v)}
	}
	next := clone(v.Leadership)
	next.CatchUp.Abandoned = true
	return commit(v, next, model.SeverityWarning, "recruit.alone", c.Incarnation, "%s gets nothing from %s any more, and pledges again",
		v.nameOf(c.Incarnation), v.nameOf(c.From))
}

func catchUpStatus(v View) string {
	c := v.Leadership.CatchUp
	return fmt.Sprintf("%s fetches what %s has and it lacks; then it can lead", v.nameOf(c.Incarnation), v.nameOf(c.From))
}

// Upstream is whose data a life is to have in this phase, and the name under which it streams them; "" for nobody's. Who
// catches up to lead does it under a name that is in no rule, so that nobody's commits are acknowledged by it.
func Upstream(l *model.Leadership, self model.Incarnation) (upstream model.Incarnation, name string) {
	c := l.CatchUp
	switch {
	case c != nil && !c.Abandoned && c.Incarnation == self:
		return c.From, self.MemberName(0)
	case l.Phase == model.Recruiting && directSwitchover(l) && followsEarly(l, self):
		return l.Switchover.To, self.MemberName(l.Epoch)
	case (l.Phase == model.Promoting || l.Phase == model.Steady) && l.Primary != self:
		return l.Primary, self.MemberName(l.Epoch)
	}
	return "", ""
}

// actCatchUp is what follows a pledge for who is to catch up, and for whom it does that from. busy is false for
// everybody else, and when it is over: then whoever streams lets go of its upstream, and its pledge is heard again.
func actCatchUp(v InstanceView) (steps []Step, busy bool) {
	l, s := v.Leadership, v.Server
	upstream, name := Upstream(&l, v.Self.Incarnation)
	switch {
	case v.Local.Promise < l.Epoch || s.State != Running || s.Primary:
		return nil, false
	case upstream == "":
		isSource := l.CatchUp != nil && l.CatchUp.From == v.Self.Incarnation && s.Upstream == "" && s.Receiver == ""
		return reconcileSlots(v), isSource
	case v.Source == nil || v.Source.Incarnation != upstream || v.Source.Epoch != l.Epoch:
		return nil, s.Upstream == name
	case s.Position.Compare(model.Position{Timeline: v.Source.Timeline, LSN: v.Source.End}) >= 0:
		return nil, false
	case s.Upstream == name:
		return nil, s.Address == v.Source.From()
	case s.Upstream != "" || s.Receiver != "":
		return nil, false
	case !s.AtEnd:
		return nil, true
	}
	if divergence, _ := Fitting(&l, v.Local, s, *v.Source); divergence != Fits && !planted.CatchUpUncompared.On() {
		return nil, true
	}
	return []Step{{Do: CatchUp, Epoch: l.Epoch, Timeline: v.Source.Timeline, Why: "it may lead, and another recruit has more"}}, true
}
