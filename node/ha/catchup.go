package ha

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// planCatchUp has a promotable recruit stream its missing WAL from one of the furthest. It is used when none
// of the furthest is promotable (best is nil) or the promotion of best has failed.
//
// Pairs of recruits are tried in turn, each until it stalls. When none is left, the result is false and the
// caller falls back to best or an interim primary. The latter also covers a catch-up that never began because
// the agent found a fork that a restored store does not know.
func planCatchUp(v View, recruits []*Member, best *Member) (Decision, bool) {
	l := v.Leadership
	furthest, behind := splitRecruits(v, recruits)
	var pairs []model.CatchUp
	for _, to := range behind {
		for _, from := range furthest {
			if isWALPrefix(&l, to, from) && !from.Report.NeedsWAL {
				pairs = append(pairs, model.CatchUp{Incarnation: to.Incarnation, From: from.Incarnation})
			}
		}
	}
	turn, lastResort := 0, best == nil
	if last := l.CatchUp; last != nil {
		at := slices.Index(pairs, model.CatchUp{Incarnation: last.Incarnation, From: last.From})
		lastResort = lastResort && (last.Abandoned || interimPrimary(v, recruits) == nil)
		if at >= 0 && !last.Abandoned &&
			(v.member(last.Incarnation).IdleFor < ProgressTimeout || len(pairs) == 1 && lastResort) {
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
	return commit(v, next, model.SeverityInfo, model.EventRecruitBehind, pair.Incarnation,
		"%s is catching up from %s before it can be promoted",
		v.nameOf(pair.Incarnation), v.nameOf(pair.From)), true
}

// splitRecruits returns the furthest recruits, and the promotable ones behind them, best first. Both are
// empty in a failover with data loss, whose target is promoted as it is.
func splitRecruits(v View, recruits []*Member) (furthest, behind []*Member) {
	if p := v.Leadership.Switchover; len(recruits) == 0 || p != nil && p.Lossy {
		return nil, nil
	}
	e := newElection(v, recruits)
	furthest, others := e.split()
	behind, _ = e.candidates(others)
	return furthest, behind
}

// interimPrimary returns a noFailover recruit to promote temporarily, or nil. A candidate that has diverged
// from the furthest recruit cannot stream from it, and can be rewound only to a promoted instance. The
// interim primary never opens; one of its followers replaces it in the next epoch.
func interimPrimary(v View, recruits []*Member) *Member {
	furthest, behind := splitRecruits(v, recruits)
	at := slices.IndexFunc(furthest, func(m *Member) bool {
		return isInterim(&v.Leadership, m) && m.Tags.Delay == 0 && !m.Report.DiskFull
	})
	if len(behind) == 0 || at < 0 {
		return nil
	}
	return furthest[at]
}

// isInterim reports whether m, if elected, is only an interim primary.
func isInterim(l *model.Leadership, m *Member) bool {
	return m.Tags.NoFailover && (l.Switchover == nil || l.Switchover.To != m.Incarnation)
}

// replaceInterim starts the next epoch once a promotable member has all WAL of the interim primary and no
// other is about to follow. It also does so after a timeout, since a candidate may have the WAL without
// following.
func replaceInterim(v View, primary *Member, proven []model.Incarnation, waiting string) Decision {
	candidate := slices.IndexFunc(proven, func(l model.Incarnation) bool {
		return v.member(l).promotionBlocker() == ""
	})
	initializing := slices.ContainsFunc(v.Members, func(m Member) bool {
		return m.inContact() && m.Report.State == Initializing
	})
	switch {
	case waiting != "":
		return Decision{Waiting: waiting}
	case candidate < 0 && (initializing || v.PhaseAge < ProgressTimeout):
		return Decision{Waiting: primary.Instance + " is an interim primary (noFailover) awaiting a promotable standby"}
	case candidate < 0:
		return abortPromotion(v, primary, "no promotable standby followed the interim primary")
	}
	return commit(v, nextElection(v.Leadership), model.SeverityInfo, model.EventPrimaryInterimEnded, proven[candidate],
		"%s has caught up with interim primary %s; starting a new election",
		v.nameOf(proven[candidate]), primary.Instance)
}

// isWALPrefix reports whether to's WAL is a prefix of from's according to the store's timeline history. In
// doubt it returns true, because the agent compares histories again before streaming.
func isWALPrefix(l *model.Leadership, to, from *Member) bool {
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

// monitorCatchUp waits for a recruit that is catching up, and abandons the catch-up if it stalls. The recruit
// reports no promise while it streams. The zero Decision means that there is nothing to wait for.
func monitorCatchUp(v View, incarnations IncarnationSet) Decision {
	c := v.Leadership.CatchUp
	if c == nil || incarnations[c.Incarnation] {
		return Decision{}
	}
	to := v.member(c.Incarnation)
	switch heard := to != nil && to.inContact(); {
	case c.Abandoned && heard && to.IdleFor < 2*ProgressTimeout: // the quorum may depend on its promise
		return Decision{Waiting: "waiting for an election promise from " + to.Instance}
	case c.Abandoned:
		return Decision{}
	case heard && to.IdleFor < ProgressTimeout && incarnations[c.From]:
		return Decision{Waiting: catchUpStatus(v)}
	}
	next := clone(v.Leadership)
	next.CatchUp.Abandoned = true
	return commit(v, next, model.SeverityWarning, model.EventRecruitStalled, c.Incarnation,
		"%s stopped receiving WAL from %s; catch-up abandoned",
		v.nameOf(c.Incarnation), v.nameOf(c.From))
}

func catchUpStatus(v View) string {
	c := v.Leadership.CatchUp
	return fmt.Sprintf("%s is catching up from %s before it can be promoted", v.nameOf(c.Incarnation), v.nameOf(c.From))
}

// Upstream returns the incarnation whose WAL self should stream in the current phase and the application_name
// to use, or empty values if there is none. A catch-up uses epoch 0 in the name, which is in no sync rule and
// so cannot acknowledge commits.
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

// actCatchUp handles both sides of a catch-up after they have promised. busy is false for other instances and
// once the catch-up is over; the caller then detaches the instance, which makes it report its promise again.
func actCatchUp(v InstanceView) (steps []Step, busy bool) {
	l, s := v.Leadership, v.Postgres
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
		return nil, s.UpstreamAddress == v.Source.StreamAddress()
	case s.Upstream != "" || s.Receiver != "":
		return nil, false
	case !s.ReplayDone:
		return nil, true
	}
	divergence, _ := CheckDivergence(&l, v.Local, s, *v.Source)
	if divergence != NotDiverged {
		return nil, true
	}
	step := Step{
		Action:   CatchUp,
		Epoch:    l.Epoch,
		Timeline: v.Source.Timeline,
		Reason:   "another instance has WAL that this candidate needs",
	}
	return []Step{step}, true
}
