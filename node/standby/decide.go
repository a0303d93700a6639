// Package standby makes the decisions for a standby cluster, as pure functions. Such a cluster is in the phase
// model.Following, outside the failover protocol: none of its instances can commit, so the choice of its leader affects
// only availability. To promote it, [Decide] starts an ordinary election, and package ha takes over for good.
package standby

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// LeaderTimeout is how long a standby leader may be silent before it is replaced. No commit waits for it.
const LeaderTimeout = 5 * time.Second

// View is the input of [Decide].
type View struct {
	ha.View
	Source  model.Standby       // the zero value asks for the promotion
	Cutover *model.Cutover      // may be nil
	Reinit  []model.Incarnation // that an operator wants reinitialized
}

// Decide returns the controller's next move for a cluster in the phase model.Following. Leadership.Primary is then the
// standby leader, and Leadership.Serving is true once it has data that the others can copy.
func Decide(v View) ha.Decision {
	maintenance := v.Request != nil && (v.Request.Pause != nil || v.Request.Schedule != nil)
	promoted := slices.ContainsFunc(v.Members, func(m ha.Member) bool {
		return reported(&m) && m.Report.HighestEpoch > v.Leadership.Epoch // the store was restored from a snapshot
	})
	if v.Spec.Instances == 0 || maintenance || promoted {
		return ha.Decide(v.View)
	}

	leader := v.member(v.Leadership.Primary)
	if v.Request != nil {
		return v.decideRequest(leader)
	}
	if reason := v.unfit(leader); reason != "" {
		return v.replaceLeader(leader, reason)
	}

	switch {
	case !v.Source.Enabled():
		return v.promote(leader)
	case slices.Contains(v.Reinit, leader.Incarnation):
		return v.copyAgain(leader, "an operator requested it")
	case !serves(leader):
		return ha.Decision{}
	case !v.Leadership.Serving:
		next := v.Leadership
		next.Serving = true
		next.SystemID = leader.Report.SystemID
		return v.commit(next, model.SeverityInfo, model.EventStandbyServing, leader,
			"%s has copied %s and serves reads", leader.Instance, v.Source)
	case v.Source.Streams() && leader.Report.Upstream != leaderName(leader.Instance):
		return ha.Decision{} // its own data may turn out to be useless, so it is no source for others
	}

	var d ha.Decision
	for i := range v.Members {
		m := &v.Members[i]
		if m != leader && ((inContact(m) && m.Report.IncarnationLost != "") || slices.Contains(v.Reinit, m.Incarnation)) {
			d.Replace = append(d.Replace, m.Incarnation)
		}
	}
	return d
}

func (v *View) member(incarnation model.Incarnation) *ha.Member {
	if i := slices.IndexFunc(v.Members, func(m ha.Member) bool { return m.Incarnation == incarnation }); i >= 0 {
		return &v.Members[i]
	}
	return nil
}

func reported(m *ha.Member) bool { return m.Report.Incarnation == m.Incarnation }

func inContact(m *ha.Member) bool { return reported(m) && m.Age <= ha.ContactTimeout }

func serves(m *ha.Member) bool {
	r := &m.Report
	return inContact(m) && r.State == ha.Running && r.Open && !r.Primary && r.IncarnationLost == ""
}

// unfit returns why the standby leader should be replaced, or "".
func (v *View) unfit(leader *ha.Member) string {
	if leader == nil {
		return "the cluster has no standby leader"
	}

	r := &leader.Report
	name := leader.Instance
	// If only its daemon is down, it still follows the source and holds the slot there.
	relays := v.Source.Enabled() && slices.ContainsFunc(v.Members, func(m ha.Member) bool {
		return inContact(&m) && m.Report.Upstream == followerName(leader.Incarnation)
	})
	switch {
	case leader.Age > LeaderTimeout && leader.HostStatus.State != model.HostUnknown && !relays:
		return "no heartbeat from standby leader " + name
	case !inContact(leader):
		return ""
	case r.IncarnationLost != "":
		return name + ": " + r.IncarnationLost
	case r.DiskFull:
		return "the disk of " + name + " is full"
	case r.State == ha.Down && r.Failure != "":
		return name + ": " + r.Failure
	case (r.State == ha.Absent || r.State == ha.Initializing) && (v.Leadership.Serving || !v.Source.Enabled()):
		return name + " has lost its data"
	case v.Cutover != nil && r.Promise != nil && r.Promise.Position.Known() && !v.hasFinalWAL(leader):
		return name + " lacks the final WAL of the source"
	}
	return ""
}

func (v *View) hasFinalWAL(m *ha.Member) bool {
	return v.Cutover == nil || m.Report.End.Compare(v.Cutover.End) >= 0
}

func (v *View) canLead(m *ha.Member) bool {
	return serves(m) && !m.Leaving && !m.Report.DiskFull && v.hasFinalWAL(m)
}

// successor returns the best member with data to take over from leader, or nil.
func (v *View) successor(leader *ha.Member) (best *ha.Member) {
	for i := range v.Members {
		m := &v.Members[i]
		if m == leader || !v.canLead(m) || !m.Tags.Promotable() {
			continue
		}
		if best == nil || v.leadsBetter(m, best) {
			best = m
		}
	}
	return best
}

// leadsBetter reports whether a is preferred to b as the standby leader. WAL ranks below an open port only in a
// switchover, in which no instance loses any.
func (v *View) leadsBetter(a, b *ha.Member) bool {
	byWAL := a.Report.End.Compare(b.Report.End)
	open := a.Report.PortError == ""
	if open != (b.Report.PortError == "") && (byWAL == 0 || (v.Source.Enabled() && v.Request != nil)) {
		return open
	}
	return cmp.Or(byWAL, cmp.Compare(a.Preference, b.Preference), cmp.Compare(a.Tags.Priority, b.Tags.Priority)) > 0
}

// empty returns a reachable member other than leader that has no data yet, or nil.
func (v *View) empty(leader *ha.Member) *ha.Member {
	for i := range v.Members {
		m := &v.Members[i]
		if m != leader && m.Age <= ha.ContactTimeout && !m.Leaving && (!reported(m) || m.Report.SystemID == "") {
			return m
		}
	}
	return nil
}

func (v *View) replaceLeader(leader *ha.Member, reason string) ha.Decision {
	if v.Leadership.Paused && leader != nil {
		name := v.Leadership.Cluster
		return ha.Decision{Waiting: reason + "; automatic failover is paused (pgctl cluster resume " + name + ")"}
	}

	best := v.successor(leader)
	empty := v.empty(leader)
	copying := leader == nil && !v.Leadership.Serving // see copyAgain
	switch gone := leader == nil || !inContact(leader); {
	case v.Source.Enabled() && empty != nil && gone && (best == nil || copying):
		d := v.lead(empty, model.SeverityWarning, reason)
		d.Next.Serving = false
		return d
	case best != nil:
		return v.lead(best, model.SeverityWarning, reason)
	case v.Source.Enabled() && !gone && leader.Report.IncarnationLost != "":
		return v.copyAgain(leader, leader.Report.IncarnationLost)
	}
	return ha.Decision{Waiting: reason + "; no other instance can take over"}
}

// copyAgain reinitializes the standby leader. Its new incarnation is then preferred as the leader, because the data of
// the other instances stems from the old one.
func (v *View) copyAgain(leader *ha.Member, reason string) ha.Decision {
	next := v.Leadership
	next.Serving = false
	d := v.commit(next, model.SeverityWarning, model.EventStandbyCopying, leader, "copying %s again: %s", v.Source, reason)
	d.Replace = []model.Incarnation{leader.Incarnation}
	return d
}

func (v *View) lead(m *ha.Member, severity model.Severity, reason string) ha.Decision {
	next := v.Leadership
	next.Epoch++
	next.Primary = m.Incarnation
	next.Rule = model.SyncRule{Primary: m.Incarnation, Version: next.Rule.Version + 1}
	return v.commit(next, severity, model.EventStandbyLeader, m, "%s; %s is the standby leader now", reason, m.Instance)
}

// decideRequest handles a switchover, which moves the standby leader, and refuses a failover.
func (v *View) decideRequest(leader *ha.Member) ha.Decision {
	to := v.successor(leader)
	if v.Request.To != "" {
		to = v.member(v.Request.To)
	}

	switch name := v.Leadership.Cluster; {
	case v.Request.Failover:
		return ha.Decision{Rejection: model.Errorf(model.CodeRefused, "%s is a standby cluster and has no primary", name).
			WithHint("pgctl switchover %s moves its leader; "+
				"to promote it, run pgctl migration cutover %[1]s, or remove spec.standby", name)}
	case to != nil && to == leader:
		return ha.Decision{Rejection: model.Errorf(model.CodeConflict, "%s is already the standby leader", to.Instance)}
	case to == nil || !v.canLead(to):
		return ha.Decision{Rejection: model.Errorf(model.CodeConflict, "no such standby can take over now").
			WithHint("see pgctl status %s", name)}
	case v.ReadinessBlocker(to) != "":
		return ha.Decision{Rejection: model.Errorf(model.CodeConflict,
			"%s cannot take over now: %s", to.Instance, v.ReadinessBlocker(to))}
	case to.Report.PortError != "":
		return ha.Decision{Rejection: model.Errorf(model.CodeConflict,
			"%s cannot take over now: %s", to.Instance, to.Report.PortError)}
	}

	d := v.lead(to, model.SeverityInfo, cmp.Or(v.Request.Reason, "operator requested a switchover"))
	d.Accepted = true
	return d
}

// promote starts an election once the leader has detached from the source. To package ha the cluster then looks as if
// the leader had been the primary and had been shut down, with the instances that have all its WAL as synchronous
// standbys. So the election loses none of that WAL, and opens only one primary, whichever host fails meanwhile.
func (v *View) promote(leader *ha.Member) ha.Decision {
	l := v.Leadership
	p := leader.Report.Promise
	if !inContact(leader) || p == nil || p.Epoch != l.Epoch || !p.Position.Known() {
		return ha.Decision{Waiting: "waiting for " + leader.Instance + " to stop following the source"}
	}

	next := l
	next.Epoch = l.Epoch + 1
	next.Phase = model.Recruiting
	next.Primary = ""
	next.SteadyEpoch = l.Epoch
	next.Mode = cmp.Or(v.Spec.Mode, l.Mode)
	next.Serving = true
	next.SystemID = leader.Report.SystemID

	next.Rule = model.SyncRule{Primary: leader.Incarnation, Version: l.Rule.Version + 1}
	for i := range v.Members {
		m := &v.Members[i]
		holds := (v.Cutover != nil && v.Cutover.End == p.Position && slices.Contains(v.Cutover.Holders, m.Incarnation)) ||
			(serves(m) && m.Report.End.Timeline == p.Position.Timeline && m.Report.End.LSN >= p.Position.LSN)
		if m != leader && holds && next.Mode == model.Quorum {
			next.Rule.Standbys = append(next.Rule.Standbys, m.Incarnation)
		}
	}
	slices.Sort(next.Rule.Standbys)
	next.Rule.Acks = len(next.Rule.Standbys)

	if leader.Tags.Promotable() {
		next.Switchover = &model.Switchover{From: leader.Incarnation, To: leader.Incarnation, Released: true}
	}
	next.History = []model.TimelineRecord{{
		Timeline: p.Position.Timeline,
		Primary:  leader.Incarnation,
		State:    model.TimelineSteady,
		Reason:   "inherited from the source of the standby cluster",
	}}
	return v.commit(next, model.SeverityInfo, model.EventStandbyPromoting, leader,
		"%s has stopped following the source at %s; electing a primary", leader.Instance, p.Position)
}

func (v *View) commit(
	next model.Leadership, severity model.Severity, kind model.EventKind, m *ha.Member, format string, args ...any,
) ha.Decision {
	return ha.Decision{Next: &next, Events: []model.Event{{
		Severity: severity,
		Cluster:  v.Leadership.Cluster,
		Instance: m.Instance,
		Host:     m.Host,
		Epoch:    next.Epoch,
		Kind:     kind,
		Message:  fmt.Sprintf(format, args...),
	}}}
}
