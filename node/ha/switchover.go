package ha

import "github.com/pgctl/pgctl/model"

// A direct switchover needs no promises. While the old primary still serves, the target closes and the
// standbys that commits can spare attach to it. The old primary then shuts down, and the target is promoted
// once it has replayed the shutdown checkpoint: no instance can have more WAL, and no primary is left to
// acknowledge commits.
//
// The standbys attach under the new epoch's member name, which asserts that they share the new primary's
// history. That holds only if the switchover completes, so every fallback starts another epoch.

// decideSwitchover advances a direct switchover by one step.
func decideSwitchover(v View, from *Member) Decision {
	l, next := v.Leadership, clone(v.Leadership)
	p, to := next.Switchover, v.member(l.Switchover.To)
	ready := to != nil && to.inContact() && !v.lost(to) && to.Report.State == Running
	elect := func(s model.Severity, kind model.EventKind, subject model.Incarnation, format string, args ...any) Decision {
		next.Epoch++
		return commit(v, next, s, kind, subject, format, args...)
	}
	switch {
	case from == nil || from.failed() || from.inContact() && from.Report.Failure != "":
		next.Switchover = nil
		return announceElection(elect(model.SeverityError, model.EventPrimaryFailed, p.From,
			"primary failed during the switchover"))
	case from.Report.StoppedAt != nil && from.Report.StoppedAt.Epoch == l.Epoch:
		p.StoppedAt = from.Report.StoppedAt.At
		switch {
		case ready && replayedShutdown(&next, to):
			d := promote(v, to, from.Instance+" shut down and "+to.Instance+" has replayed all of its WAL")
			d.Next.History[len(d.Next.History)-1].CleanShutdown = true
			return d
		case ready && v.PhaseAge < p.Timeout && (to.Report.Upstream != "" || to.Report.End.LSN > p.StoppedAt.LSN):
			return Decision{Waiting: to.Instance + " is replaying the old primary's remaining WAL"}
		}
		p.Released = true
		return announceElection(elect(model.SeverityWarning, model.EventPrimaryStopped, p.From,
			"%s shut down at %s, which %s has not reached",
			from.Instance, p.StoppedAt, v.nameOf(p.To)))
	case !ready && v.PhaseAge < p.Timeout && slowTarget(&v, to):
		return Decision{Waiting: to.Instance + " is slow to report"}
	case !ready:
		next.Switchover = nil
		return elect(model.SeverityWarning, model.EventSwitchoverFailed, p.To,
			"switchover target %s is no longer available", v.nameOf(p.To))
	case !p.Prepared && to.portBlocked():
		next.Switchover = nil
		return elect(model.SeverityWarning, model.EventSwitchoverFailed, p.To,
			"switchover to %s abandoned: %s", to.Instance, to.Report.PortError)
	case v.PhaseAge >= p.Timeout:
		p.Released = true
		return announceElection(elect(model.SeverityWarning, model.EventPrimarySlow, p.From,
			"%s did not shut down within %s", from.Instance, p.Timeout))
	case !p.Prepared && (switchoverPrepared(&v, to) || v.PhaseAge >= PrepareTimeout):
		p.Prepared = true
		return commit(v, next, model.SeverityInfo, model.EventSwitchoverPrepared, p.To,
			"%s is ready to take over; shutting down %s", to.Instance, from.Instance)
	case !p.Prepared:
		return Decision{Waiting: to.Instance + " is preparing to take over"}
	}
	return Decision{Waiting: from.Instance + " is shutting down for the switchover"}
}

// slowTarget reports whether a heartbeat of the target, or an answer of its PostgreSQL, is only briefly overdue.
// Waiting for it costs nothing until the old primary has stopped.
func slowTarget(v *View, to *Member) bool {
	if to == nil || v.lost(to) {
		return false
	}
	return to.late() || to.inContact() && to.Report.Unresponsive && to.IdleFor <= StandbyTimeout
}

// replayedShutdown reports whether to has replayed the old primary's shutdown checkpoint, which begins at
// Switchover.StoppedAt.
func replayedShutdown(l *model.Leadership, to *Member) bool {
	at, r := l.Switchover.StoppedAt, to.Report
	return r.End.Timeline == at.Timeline && r.Replayed > at.LSN &&
		!promotedExternally(l, l.Switchover.From, at.Timeline)
}

// switchoverPrepared reports whether the target is closed and all reachable early followers stream from it.
func switchoverPrepared(v *View, to *Member) bool {
	for i := range v.Members {
		m := &v.Members[i]
		_, follows := v.sender(to, m.Incarnation)
		if !follows && m.inContact() && followsEarly(&v.Leadership, m.Incarnation) {
			return false
		}
	}
	return to.Report.Epoch == v.Leadership.Epoch && !to.Report.Open
}

// directSwitchover reports whether a switchover is in progress and has not fallen back to an election.
func directSwitchover(l *model.Leadership) bool { return l.Switchover != nil && !l.Switchover.Released }

// followsEarly reports whether a standby attaches to the switchover target before the promotion. Enough
// standbys stay with the old primary to satisfy its sync rule.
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

// EarlySource returns the switchover target as a Source if this standby should attach to it before its
// promotion, and nil otherwise. The caller fills in the address. Histories need no comparison, because both
// have been streaming the same timeline from the same primary.
func (v *InstanceView) EarlySource() *Source {
	l, s := &v.Leadership, &v.Postgres
	if l.Phase != model.Recruiting || !directSwitchover(l) || !followsEarly(l, v.Self.Incarnation) ||
		s.State != Running || s.Primary ||
		s.Upstream != v.Self.Incarnation.MemberName(l.SteadyEpoch) || s.Receiver != s.Upstream ||
		!v.Local.AcceptsTimeline(l, s.Timeline) {
		return nil
	}
	return &Source{Incarnation: l.Switchover.To, Epoch: l.Epoch, Timeline: max(s.Timeline, s.Position.Timeline)}
}

// AwaitsFinalWAL reports whether this instance is the target of a switchover and will be promoted as soon as
// it has replayed the old primary's shutdown checkpoint.
func (v *InstanceView) AwaitsFinalWAL() bool {
	l := &v.Leadership
	return l.Phase == model.Recruiting && directSwitchover(l) && l.Switchover.Prepared &&
		l.Switchover.To == v.Self.Incarnation
}

// actSwitchover returns this instance's steps in a direct switchover, up to the promotion.
func actSwitchover(v InstanceView) []Step {
	l, s, p := v.Leadership, v.Postgres, v.Leadership.Switchover
	switch {
	case p.From == v.Self.Incarnation && s.Primary && s.State != Down && p.Prepared:
		return []Step{{Action: Stop, Timeout: PlannedStopTimeout, Epoch: l.Epoch, Reason: "switchover requested"}}
	case p.From != v.Self.Incarnation && s.Primary && s.State == Running:
		return []Step{{Action: Stop, Timeout: FailoverStopTimeout, Reason: "instance was promoted outside pgctl"}}
	case p.To == v.Self.Incarnation && s.State == Running && s.Open:
		return []Step{{Action: Close, Epoch: l.Epoch, Reason: "instance is the switchover target"}}
	case v.EarlySource() != nil && v.Source != nil && v.Source.Epoch == l.Epoch && v.Source.Incarnation == p.To:
		return []Step{{
			Action:          Follow,
			Epoch:           l.Epoch,
			Timeline:        v.Source.Timeline,
			BeforePromotion: true,
			Reason:          "switchover target has the same history",
		}}
	}
	return nil
}
