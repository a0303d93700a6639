package ha

import (
	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// A switchover prepares everything while the old leader still serves: the next one closes, and others follow it already,
// as many as commits can do without. Then the old leader stops, and the next one leads as soon as it has replayed all of
// its log: nobody can have more, and nobody is left who could acknowledge anything, so nobody has to pledge.
//
// The names under which the others follow the next one say that they have its history. That is so only if it takes over
// everything. If it does not come to that, the next epoch begins, in which nobody has such a name yet.

// decideSwitchover takes a switchover one step further.
func decideSwitchover(v View, from *Member) Decision {
	l, next := v.Leadership, clone(v.Leadership)
	p, to := next.Switchover, v.member(l.Switchover.To)
	ready := to != nil && to.inContact() && !v.lost(to) && to.Report.State == Running
	elect := func(s model.Severity, kind string, subject model.Incarnation, format string, args ...any) Decision {
		next.Epoch++
		return commit(v, next, s, kind, subject, format, args...)
	}
	switch {
	case planted.ChosenBeforeStop.On() && ready:
		return promote(v, to, "the leader will stop")
	case from == nil || from.Age > from.detectionTimeout() || from.inContact() && from.Report.Failed != "":
		next.Switchover = nil
		return elect(model.SeverityError, "leader.failed", p.From, "the leader failed during the switchover; its standbys are asked to pledge")
	case from.Report.StoppedAt != nil && from.Report.StoppedAt.Epoch == l.Epoch:
		p.StoppedAt = from.Report.StoppedAt.At
		switch {
		case ready && replayedShutdown(&next, to):
			return promote(v, to, from.Instance+" stopped, and "+to.Instance+" has all of its log")
		case ready && v.PhaseAge < p.Timeout && (to.Report.Upstream != "" || to.Report.End.LSN > p.StoppedAt.LSN):
			return Decision{Waiting: to.Instance + " has yet to replay the end of the log"}
		}
		p.Released = true
		return elect(model.SeverityWarning, "leader.stopped", p.From, "%s stopped at %s, which %s has not reached", from.Instance, p.StoppedAt, v.nameOf(p.To))
	case !ready:
		next.Switchover = nil
		return elect(model.SeverityWarning, "switchover.failed", p.To, "%s cannot take over any more", v.nameOf(p.To))
	case v.PhaseAge >= p.Timeout:
		p.Released = true
		return elect(model.SeverityWarning, "leader.slow", p.From, "%s did not stop within %s; its standbys are asked to pledge", from.Instance, p.Timeout)
	case !p.Prepared && (switchoverPrepared(&v, to) || v.PhaseAge >= PrepareTimeout):
		p.Prepared = true
		return commit(v, next, model.SeverityInfo, "switchover.prepared", p.To, "%s is ready to take over; %s stops", to.Instance, from.Instance)
	case !p.Prepared:
		return Decision{Waiting: to.Instance + " gets ready to take over"}
	}
	return Decision{Waiting: from.Instance + " stops for the switchover"}
}

// replayedShutdown says whether a standby has replayed all that the old leader of a switchover wrote, the record of its
// shutdown too, which begins where it stopped.
func replayedShutdown(l *model.Leadership, to *Member) bool {
	at, r := l.Switchover.StoppedAt, to.Report
	return r.End.Timeline == at.Timeline && r.Replayed > at.LSN && !promotedExternally(l, l.Switchover.From, at.Timeline)
}

// switchoverPrepared says whether the next leader is closed, and followed by all who are to follow it before it leads.
func switchoverPrepared(v *View, to *Member) bool {
	for i := range v.Members {
		m := &v.Members[i]
		if _, follows := v.sender(to, m.Incarnation); !follows && m.inContact() && followsEarly(&v.Leadership, m.Incarnation) {
			return false
		}
	}
	return to.Report.Epoch == v.Leadership.Epoch && !to.Report.Open
}

// directSwitchover says whether a switchover is under way in which nobody has to pledge.
func directSwitchover(l *model.Leadership) bool { return l.Switchover != nil && !l.Switchover.Released }

// followsEarly says whether a standby follows the next leader before that leads: one without which enough are left for the
// commits of the old one.
func followsEarly(l *model.Leadership, incarnation model.Incarnation) bool {
	spare := len(l.Rule.Standbys) - l.Rule.Acks
	for _, s := range l.Rule.Standbys {
		if s == l.Switchover.To {
			continue
		}
		if s == incarnation {
			return spare > 0
		}
		spare--
	}
	return false
}

// Ahead is the next leader of a switchover as a source, but for its address, if this standby is to follow it already;
// otherwise nil. Both have followed the same leader on the same timeline until now.
func (v *InstanceView) Ahead() *Source {
	l, s := &v.Leadership, &v.Server
	if l.Phase != model.Recruiting || !directSwitchover(l) || !followsEarly(l, v.Self.Incarnation) || s.State != Running || s.Primary ||
		s.Upstream != v.Self.Incarnation.MemberName(l.SteadyEpoch) || s.Receiver != s.Upstream || !v.Local.Ordered(l, s.Timeline) {
		return nil
	}
	return &Source{Incarnation: l.Switchover.To, Epoch: l.Epoch, Timeline: max(s.Timeline, s.Position.Timeline)}
}

// TakesOver says whether this instance leads as soon as it has the end of the old leader's log.
func (v *InstanceView) TakesOver() bool {
	l := &v.Leadership
	return l.Phase == model.Recruiting && directSwitchover(l) && l.Switchover.Prepared && l.Switchover.To == v.Self.Incarnation
}

// actSwitchover is the part of each in a switchover before its next leader is chosen.
func actSwitchover(v InstanceView) []Step {
	l, s, p := v.Leadership, v.Server, v.Leadership.Switchover
	switch {
	case p.From == v.Self.Incarnation && s.Primary && s.State != Down && p.Prepared:
		return []Step{{Do: Stop, Budget: StopPlanned, Epoch: l.Epoch, Why: "a switchover was ordered"}}
	case p.From != v.Self.Incarnation && s.Primary && s.State == Running:
		return []Step{{Do: Stop, Budget: StopFailover, Why: "somebody promoted it by hand"}}
	case p.To == v.Self.Incarnation && s.State == Running && s.Open:
		return []Step{{Do: Close, Epoch: l.Epoch, Why: "it is about to lead"}}
	case v.Ahead() != nil && v.Source != nil && v.Source.Epoch == l.Epoch && v.Source.Incarnation == p.To: // all others compare first
		return []Step{{Do: Follow, Epoch: l.Epoch, Timeline: v.Source.Timeline, Ahead: true, Why: "it is about to lead, and has the same history"}}
	}
	return nil
}
