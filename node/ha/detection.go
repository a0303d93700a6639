package ha

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// untilBlocked tells what ends the wait for a silent primary.
const untilBlocked = "; it is replaced once the standbys have found it unable to commit for 10s"

// primaryFailed reports whether the primary should be replaced, and why. A reason with failed == false
// describes a suspicion that is not confirmed.
func primaryFailed(v *View, primary *Member) (reason string, failed bool) {
	switch {
	case primary == nil:
		return "the primary instance no longer exists", true
	case primary.inContact() && allDisksStall(v):
		return "the disks of all instances have stalled", false
	case cannotWrite(v, primary):
		return primary.Instance + " cannot write: " + primary.diskFault().Describe(primary.Host), true
	case primary.inContact():
		reason = reportedFailure(v, primary)
		return reason, reason != ""
	}
	silence := fmt.Sprintf("no heartbeat from %s (host %s) for %s",
		primary.Instance, primary.Host, primary.Age.Round(TickInterval))
	// A new Raft leader may have missed its predecessor for a little longer than that host's heartbeats.
	if host := primary.HostStatus; !host.Unheard && host.Silence > 2*primary.Age {
		silence = fmt.Sprintf("%s (host %s) sends heartbeats but receives nothing", primary.Instance, primary.Host)
	}
	probes, probed := mergeProbes(v, primary)
	blocked := probed && v.CommitsBlockedFor > HangTimeout
	switch {
	case probes.Progress && blocked:
		return silence + ", and its commits are blocked: too few synchronous standbys are streaming " +
			"and its daemon cannot replace them", true
	case probes.Progress:
		return silence + ", but standbys still receive WAL from it; it stays while it can commit", false
	case unreachable(v, primary):
		return silence, true
	case probes.Refused && !probes.Answered: // an answer outranks a refusal by a firewall
		return silence + ", and PostgreSQL refuses connections", true
	case probes.Closed && primary.failed():
		return silence + ", and PostgreSQL is closed to clients with no daemon to reopen it", true
	case blocked:
		return silence + ", and PostgreSQL makes no progress", true
	case primary.HostStatus.State == model.HostBusy:
		return silence + ", but the host answers" + untilBlocked, false
	}
	return silence, false
}

// reportedFailure returns the failure that the primary's own report shows, or "".
func reportedFailure(v *View, primary *Member) string {
	switch r, name := &primary.Report, primary.Instance; {
	case r.IncarnationLost != "" || r.State == Absent:
		return name + " lost its data: " + r.IncarnationLost
	case r.Failure != "":
		return name + ": " + r.Failure
	case r.DiskFull && moveWouldHelp(v, primary):
		return "the disk of " + name + " is full"
	case selfFenced(primary) && hasCandidate(v, primary):
		return fmt.Sprintf("%s closed to clients: its host has received nothing from the Raft servers for %s",
			name, r.StoreAge.Round(time.Second))
	case cutOffByFirewall(v, primary):
		return name + " has lost its standbys, and " + r.PortError
	case carriesNoWAL(v, primary):
		return name + " reaches no standby with its WAL: " + primary.HostStatus.DescribeLink(primary.Host)
	case cutOffFromStandbys(v, primary):
		return fmt.Sprintf("%s has heard none of its standbys for %s, although they are well", name,
			r.UnackedFor.Round(time.Second))
	case r.Frozen && admitsNobody(v, primary):
		return "the postmaster of " + name + " is suspended, and admits no client"
	case hung(v, primary) && !r.wasUp():
		return fmt.Sprintf("startup of %s has made no progress for %s", name, primary.IdleFor.Round(time.Second))
	case hung(v, primary):
		return fmt.Sprintf("%s has been unresponsive for %s", name, r.HealthCheckAge.Round(time.Second))
	case admitsNobody(v, primary):
		return fmt.Sprintf("%s has answered no new connection for %s", name, r.HealthCheckAge.Round(time.Second))
	case starved(v, primary):
		return fmt.Sprintf("%s has waited for a CPU for %s", name, r.StarvedFor.Round(time.Second))
	}
	return ""
}

// unreachable reports whether the primary's host is unreachable, also from the host of one of its standbys.
func unreachable(v *View, primary *Member) bool {
	host, standbys := &primary.HostStatus, false
	for i := range v.Members {
		if m := &v.Members[i]; m != primary && m.inContact() {
			if standbys = true; slices.Contains(host.Checkers, m.Host) {
				return host.State == model.HostUnreachable
			}
		}
	}
	return host.State == model.HostUnreachable && (!standbys || host.Silence > HangTimeout)
}

// selfFenced reports whether the primary has closed because no traffic reaches its host. Its heartbeats may
// still arrive, but it can receive neither decisions nor acknowledgements.
func selfFenced(primary *Member) bool {
	r := primary.Report
	return r.Primary && r.State == Running && !r.Open && r.StoreAge > FenceAfter
}

// hung reports whether PostgreSQL is up but stuck: health checks fail although it could have had a CPU, it makes no
// progress, and a commit, a probe or its startup is waiting. A failed probe shortens the timeout, and a successful one
// vetoes.
func hung(v *View, primary *Member) bool {
	r, limit := primary.Report, HangTimeout
	probes, probed := mergeProbes(v, primary)
	// Unresponsive alone gets the full timeout, because a lock on pg_authid has the same symptom.
	if r.wasUp() && r.Frozen || r.State == Running && probed {
		limit = ConfirmedHangTimeout
	}
	waited := r.CommitWait > 0 || probed || r.State != Running
	return !probes.Progress && waited && r.HealthCheckAge-r.StarvedFor > limit && primary.IdleFor > limit
}

// admitsNobody reports whether the postmaster answers no new connection although it could have had a CPU, whatever old
// sessions still write. A flood of clients, which would follow the primary, keeps the postmaster runnable or gets an
// error, and so does not count. Unless it is known to be suspended, the standbys must have tried in vain too.
func admitsNobody(v *View, primary *Member) bool {
	r := &primary.Report
	failingFor := r.HealthCheckAge - r.StarvedFor
	if r.Frozen {
		return r.wasUp() && failingFor > ConfirmedHangTimeout
	}

	probes, probed := mergeProbes(v, primary)
	return r.State == Running && failingFor > HangTimeout && probed && !probes.Answered && !probes.Refused
}

// starved reports whether the primary has been without a CPU for so long that a standby would do better. The primaries
// of a host go one at a time, since each relieves the others.
func starved(v *View, primary *Member) bool {
	probes, probed := mergeProbes(v, primary)
	return min(primary.Report.HealthCheckAge, primary.IdleFor) > StarvedTimeout && probed && !probes.Progress &&
		!primary.HostStatus.FailingOver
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

// probers returns the members that should probe the primary now. A probe is a login and a write, so a primary that is
// known to be short of CPU time is spared for as long as no result could lead to an election.
func probers(v View, primary *Member) (ask []model.Incarnation) {
	due := needsProbe(primary)
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Probe
		if due && m != primary && m.inContact() &&
			(p == nil || p.Primary != primary.Incarnation || p.Age+m.Age >= CheckInterval) {
			ask = append(ask, m.Incarnation)
		}
	}
	return ask
}

// needsProbe reports whether the primary is suspected. On an overloaded host, late reports and slow logins are normal,
// so probes begin only in time for the longer timeouts.
func needsProbe(primary *Member) bool {
	r, state := &primary.Report, primary.HostStatus.State
	failingFor := r.HealthCheckAge - r.StarvedFor
	switch {
	case state == model.HostStopped:
		return true
	case !primary.inContact() && r.Overloaded:
		return primary.Age > HangTimeout/2
	case !primary.inContact():
		return state == model.HostUp && primary.Age > ContactTimeout || primary.Age > ConfirmedHangTimeout
	case !r.wasUp():
		return false
	case r.Overloaded && primary.diskFault().State == "":
		return failingFor > HangTimeout-CheckInterval || min(r.HealthCheckAge, primary.IdleFor) > StarvedTimeout
	}
	return failingFor > ConfirmedHangTimeout-CheckInterval || r.HealthCheckAge > StarvedTimeout
}

// recentProbes returns the members' recent probes of the primary in this epoch. A probe without a result is left out
// if the member that made it is slow itself.
func recentProbes(v *View, primary *Member) (found []*Probe) {
	limit := ConfirmedHangTimeout
	if primary.HostStatus.State == model.HostUnreachable {
		limit = min(limit, primary.HostStatus.Silence)
	}
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Probe
		if m == primary || p == nil || !m.inContact() || p.Primary != primary.Incarnation ||
			p.Epoch != v.Leadership.Epoch || p.Age+m.Age > limit {
			continue
		}
		if p.Progress || p.Refused || p.Closed || m.isWell() {
			found = append(found, p)
		}
	}
	return found
}

// isWell reports whether m is in contact, and neither its host nor its PostgreSQL is slow. One that waits for WAL
// passes no health check, but is not slow.
func (m *Member) isWell() bool {
	r := &m.Report
	return m.inContact() && m.HostStatus.State != model.HostBusy && !r.Unresponsive &&
		(r.State != Running || r.NeedsWAL || r.HealthCheckAge <= ConfirmedHangTimeout-CheckInterval)
}

// mergeProbes returns the union of the recent probe results, and whether there are any.
func mergeProbes(v *View, primary *Member) (all Probe, probed bool) {
	for _, p := range recentProbes(v, primary) {
		probed = true
		all.Progress = all.Progress || p.Progress
		all.Answered = all.Answered || p.Answered
		all.Refused = all.Refused || p.Refused
		all.Closed = all.Closed || p.Closed
	}
	return all, probed
}

// canCommit reports whether probes find enough streaming standbys for the primary's actual
// synchronous_standby_names. If the primary's daemon is down, that setting cannot be updated.
func canCommit(v *View, primary *Member) bool {
	progress, needed, counting := false, 0, 0
	for _, p := range recentProbes(v, primary) {
		progress, needed = progress || p.Progress, max(needed, p.RequiredAcks)
		if p.Progress && p.Synchronous {
			counting++
		}
	}
	return progress && counting >= needed
}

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
		d.Events = append(d.Events, event(v, model.SeverityWarning, model.EventCommitsWait, primary.Incarnation, "%s", text))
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
