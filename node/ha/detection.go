package ha

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/model"
)

// primaryFailed reports whether the primary should be replaced, and why. A reason with failed == false
// describes a suspicion that is not confirmed.
func primaryFailed(v *View, primary *Member) (reason string, failed bool) {
	switch {
	case primary == nil:
		return "the primary instance no longer exists", true
	case primary.inContact() && (primary.Report.IncarnationLost != "" || primary.Report.State == Absent):
		return primary.Instance + " lost its data: " + primary.Report.IncarnationLost, true
	case primary.inContact() && primary.Report.Failure != "":
		return primary.Instance + ": " + primary.Report.Failure, true
	case primary.inContact() && primary.Report.DiskFull && hasCandidate(v, primary):
		return "the disk of " + primary.Instance + " is full", true
	case primary.inContact() && selfFenced(primary) && hasCandidate(v, primary):
		return fmt.Sprintf("%s closed to clients: its host has received nothing from the Raft servers for %s",
			primary.Instance, primary.Report.StoreAge.Round(time.Second)), true
	case primary.inContact() && hung(v, primary) && !primary.Report.wasUp():
		return fmt.Sprintf("startup of %s has made no progress for %s",
			primary.Instance, primary.IdleFor.Round(time.Second)), true
	case primary.inContact() && hung(v, primary):
		return fmt.Sprintf("%s has been unresponsive for %s",
			primary.Instance, primary.Report.HealthCheckAge.Round(time.Second)), true
	case primary.hasReport() && !primary.suspect() && v.CutOffFor == 0:
		return "", false
	}
	silence := fmt.Sprintf("no heartbeat from %s (host %s) for %s",
		primary.Instance, primary.Host, primary.Age.Round(TickInterval))
	over := primary.Age > primary.detectionTimeout()
	if v.CutOffFor > 0 && !primary.suspect() { // allow probes as much time as after missed heartbeats
		silence = fmt.Sprintf("%s (host %s) sends heartbeats but receives nothing from Raft servers or standbys",
			primary.Instance, primary.Host)
		over = v.CutOffFor > primary.detectionTimeout()-primary.probeAfter()
	}
	probes, _ := mergeProbes(v, primary)
	switch {
	case probes.Progress && v.CommitsBlockedFor <= HangTimeout:
		return silence + ", but standbys still receive WAL from it", false
	case probes.Progress:
		return silence + ", and its commits are blocked: too few synchronous standbys are streaming " +
			"and its daemon cannot replace them", true
	case probes.Answered && !probes.Closed && primary.Age <= HangTimeout: // outranks a refusal by a firewall
		return silence + ", but PostgreSQL still responds", false
	case probes.Refused && !probes.Answered && primary.suspect():
		return silence + ", and PostgreSQL refuses connections", true
	case probes.Closed && over:
		return silence + ", and PostgreSQL is closed to clients with no daemon to reopen it", true
	}
	return silence, over
}

// suspect reports whether m has missed enough heartbeats to be probed.
func (m *Member) suspect() bool { return m.Age > m.probeAfter() }

func (m *Member) probeAfter() time.Duration { return ProbeAfter - m.writingDiscount() }

// cutOff reports whether the primary considers itself cut off and an election could succeed without it.
func cutOff(v *View, primary *Member) bool {
	if primary == nil || !primary.Report.CutOff {
		return false
	}
	_, others := canRecruit(*v)
	return others
}

// selfFenced reports whether the primary has closed because no traffic reaches its host. Its heartbeats may
// still arrive, but it can receive neither decisions nor acknowledgements.
func selfFenced(primary *Member) bool {
	r := primary.Report
	return r.Primary && r.State == Running && !r.Open && r.StoreAge > FenceAfter
}

// hung reports whether PostgreSQL is up but stuck: health checks fail, it makes no progress, and a commit, a
// probe or its startup is waiting. A failed probe shortens the timeout, and a successful one vetoes.
func hung(v *View, primary *Member) bool {
	r, limit := primary.Report, HangTimeout
	probes, asked := mergeProbes(v, primary)
	// Unresponsive alone gets the full timeout, because a lock on pg_authid has the same symptom.
	if r.wasUp() && r.Frozen || r.State == Running && asked && !probes.Progress {
		limit = ConfirmedHangTimeout
	}
	waited := r.CommitWait > 0 || asked || r.State != Running
	return !probes.Progress && waited && r.HealthCheckAge > limit && primary.IdleFor > limit
}

// wasUp reports whether PostgreSQL has finished starting.
func (r *Report) wasUp() bool { return r.State == Running || r.Unresponsive }

// hasCandidate reports whether another reachable member could be promoted. Without one, a primary that still
// serves reads is better than none.
func hasCandidate(v *View, primary *Member) bool {
	for i := range v.Members {
		m := &v.Members[i]
		if m != primary && m.inContact() && m.Report.State == Running && m.promotionBlocker() == "" {
			return true
		}
	}
	return false
}

// probers returns the members that should probe the primary now. Probes are needed while it misses
// heartbeats, fails health checks or reports being cut off.
func probers(v View, primary *Member) []model.Incarnation {
	if !primary.suspect() && v.CutOffFor == 0 &&
		(primary.Report.HealthCheckAge <= ProbeUnhealthyAfter || !primary.Report.wasUp()) {
		return nil
	}
	return availableProbers(v, primary)
}

// recentProbes returns the members' recent probes of the primary in this epoch.
func recentProbes(v *View, primary *Member) (found []*Probe) {
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Probe
		if m != primary && p != nil && m.inContact() && p.Primary == primary.Incarnation &&
			p.Epoch == v.Leadership.Epoch && p.Age+m.Age <= MinDetectionTimeout {
			found = append(found, p)
		}
	}
	return found
}

// mergeProbes returns the union of the recent probe results, and whether there are any.
func mergeProbes(v *View, primary *Member) (all Probe, asked bool) {
	for _, p := range recentProbes(v, primary) {
		asked = true
		all.Progress = all.Progress || p.Progress
		all.Answered = all.Answered || p.Answered
		all.Refused = all.Refused || p.Refused
		all.Closed = all.Closed || p.Closed
	}
	return all, asked
}

// commitsBlocked reports whether probes find too few streaming standbys for the primary's actual
// synchronous_standby_names. If the primary's daemon is down, that setting cannot be updated.
func commitsBlocked(v *View, primary *Member) bool {
	needed, counting := 0, 0
	for _, p := range recentProbes(v, primary) {
		needed = max(needed, p.RequiredAcks)
		if p.Progress && p.Synchronous {
			counting++
		}
	}
	return counting < needed
}

// availableProbers returns the reachable standbys that have not probed within the last HeartbeatInterval.
func availableProbers(v View, primary *Member) (ask []model.Incarnation) {
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Probe
		if m != primary && m.inContact() &&
			(p == nil || p.Primary != primary.Incarnation || p.Age+m.Age >= HeartbeatInterval) {
			ask = append(ask, m.Incarnation)
		}
	}
	return ask
}

// EventCommitsWait is the kind of the event emitted when a commit has waited for CommitWaitWarning.
const EventCommitsWait = "commits.wait"

// warnCommitWait reports a long commit wait: in d.Waiting while it lasts, and once as an event.
func warnCommitWait(d *Decision, v View, primary *Member) {
	waited := primary.Report.CommitWait
	if waited < CommitWaitWarning {
		return
	}
	text := fmt.Sprintf("a commit has been waiting %s for %s", waited.Round(time.Second), v.missingAcks(primary))
	if d.Waiting == "" {
		d.Waiting = text
	}
	if !v.CommitWaitWarned {
		d.Events = append(d.Events, event(v, model.SeverityWarning, EventCommitsWait, primary.Incarnation, "%s", text))
	}
}

// missingAcks describes the acknowledgements that commits are waiting for.
func (v *View) missingAcks(primary *Member) string {
	rule := v.Leadership.EffectiveRule()
	missing := rule
	missing.Standbys = nil
	for _, incarnation := range rule.Standbys {
		if s, ok := v.sender(primary, incarnation); ok && s.Flushed >= primary.Report.End.LSN {
			missing.Acks--
		} else {
			missing.Standbys = append(missing.Standbys, incarnation)
		}
	}
	if missing.Acks <= 0 {
		return "the sync rule to take effect"
	}
	return v.formatRule(missing)
}
