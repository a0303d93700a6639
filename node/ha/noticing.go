package ha

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// primaryFailed says whether the leader is to be replaced, and why; a reason without failure is a
// doubt that is being looked into.
func primaryFailed(v *View, primary *Member) (reason string, failed bool) {
	switch {
	case primary == nil:
		return "the leader's instance exists no more", true
	case primary.inContact() && (primary.Report.IncarnationLost != "" || primary.Report.State == Absent):
		return primary.Instance + " lost its data: " + primary.Report.IncarnationLost, true
	case primary.inContact() && primary.Report.Failed != "":
		return primary.Instance + ": " + primary.Report.Failed, true
	case primary.inContact() && primary.Report.DiskFull && hasCandidate(v, primary):
		return "the disk of " + primary.Instance + " is full", true
	case primary.inContact() && selfFenced(primary) && hasCandidate(v, primary):
		return fmt.Sprintf("%s has closed, since its host is heard but has heard no server for %s", primary.Instance,
			primary.Report.StoreAge.Round(time.Second)), true
	case primary.inContact() && hung(v, primary) && !primary.Report.wasUp():
		return fmt.Sprintf("%s has not come up, without progress for %s", primary.Instance, primary.Idle.Round(time.Second)), true
	case primary.inContact() && hung(v, primary):
		return fmt.Sprintf("%s has not answered for %s", primary.Instance, primary.Report.ProofAge.Round(time.Second)), true
	case primary.hasReport() && !primary.suspect() && v.CutOffFor == 0:
		return "", false
	}
	silence := fmt.Sprintf("the host of %s (%s) has been silent for %s", primary.Instance, primary.Host, primary.Age.Round(Tick))
	over := primary.Age > primary.detectionTimeout()
	if v.CutOffFor > 0 && !primary.suspect() { // as good as silent: those who are asked have as long to reach it
		silence = fmt.Sprintf("the host of %s (%s) speaks, and hears neither servers nor members", primary.Instance, primary.Host)
		over = v.CutOffFor > primary.detectionTimeout()-primary.probeAfter()
	}
	probes, _ := mergeProbes(v, primary)
	switch {
	case probes.Progress && v.CommitsBlockedFor <= HangTimeout:
		return silence + ", but its members see it working", false
	case probes.Progress:
		return silence + ", and its commits cannot return: too few of those that they wait for stream from it, and nobody there asks others", true
	case probes.Answered && !probes.Closed && primary.Age <= HangTimeout: // a refusal may be a firewall's
		return silence + ", but its Postgres answers", false
	case probes.Refused && !probes.Answered && primary.suspect():
		return silence + " and its Postgres is gone", true
	case probes.Closed && planted.ClosedLeaderVetoes.On():
		return silence + ", but its members see it", false
	case probes.Closed && over:
		return silence + ", and its Postgres is closed, which nobody there will open", true
	}
	return silence, over
}

// suspect says whether its host has been silent for so long that its members are asked.
func (m *Member) suspect() bool { return m.Age > m.probeAfter() }

// probeAfter is that silence.
func (m *Member) probeAfter() time.Duration { return AskAfter - m.writingDiscount() }

// cutOff says whether a leader's host hears nobody, it seems, while others could lead.
func cutOff(v *View, primary *Member) bool {
	if primary == nil || !primary.Report.CutOff {
		return false
	}
	_, others := canRecruit(*v)
	return others
}

// selfFenced says whether a leader has closed because nothing reaches its host any more: it will not learn of any
// decision, and members cannot acknowledge to it, however long it is heard.
func selfFenced(primary *Member) bool {
	r := primary.Report
	return r.Primary && r.State == Running && !r.Open && r.StoreAge > FenceAfter
}

// hung says whether a server that is there does nothing: it has answered no probe of its own host for long,
// its log stands still, and somebody waits for it. A server in recovery has no log of its own that could
// move; its Progress is what it reads. The members' eyes shorten the time, and their seeing it work ends it.
func hung(v *View, primary *Member) bool {
	r, limit := primary.Report, HangTimeout
	probes, asked := mergeProbes(v, primary)
	if r.wasUp() && r.Frozen || r.State == Running && asked && !probes.Progress { // mute alone is also who holds a lock on pg_authid
		limit = ConfirmedHangTimeout
	}
	waited := r.Waiting > 0 || asked || r.State != Running
	return !planted.HungLeaderVetoed.On() && !probes.Progress && waited && r.ProofAge > limit && primary.Idle > limit
}

// wasUp says whether a server took sessions: one that recovers has its own pace.
func (r *Report) wasUp() bool { return r.State == Running || r.Mute }

// hasCandidate says whether somebody in contact could lead instead, so that giving up a leader that still
// reads is no loss.
func hasCandidate(v *View, primary *Member) bool {
	for i := range v.Members {
		if m := &v.Members[i]; m != primary && m.inContact() && m.Report.State == Running && m.promotionBlocker() == "" {
			return true
		}
	}
	return false
}

// probers are those who are to prove the leader themselves: while its host is silent, or its server has not
// proven its health for a while, or it says that nobody answers it.
func probers(v View, primary *Member) []model.Incarnation {
	if !primary.suspect() && v.CutOffFor == 0 && (primary.Report.ProofAge <= ProbeUnhealthyAfter || !primary.Report.wasUp()) {
		return nil
	}
	return availableProbers(v, primary)
}

// recentProbes are what members lately found out about the leader in this epoch.
func recentProbes(v *View, primary *Member) (found []*Probe) {
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Probe
		if m != primary && p != nil && m.inContact() && p.Primary == primary.Incarnation && p.Epoch == v.Leadership.Epoch && p.Age+m.Age <= DetectLeast {
			found = append(found, p)
		}
	}
	return found
}

// mergeProbes gathers them; asked is false when nobody has looked.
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

// commitsBlocked says whether too few of those who see a leader at work count for its commits, by the names that its server
// goes by: its daemon may be gone, and then nobody there takes out of them who does not stream.
func commitsBlocked(v *View, primary *Member) bool {
	needed, counting := 0, 0
	for _, p := range recentProbes(v, primary) {
		needed = max(needed, p.Needs)
		if p.Progress && p.Counts {
			counting++
		}
	}
	return counting < needed
}

// availableProbers are the members in contact, but for those who have just looked.
func availableProbers(v View, primary *Member) (ask []model.Incarnation) {
	for i := range v.Members {
		m := &v.Members[i]
		if p := m.Report.Probe; m != primary && m.inContact() && (p == nil || p.Primary != primary.Incarnation || p.Age+m.Age >= Heartbeat) {
			ask = append(ask, m.Incarnation)
		}
	}
	return ask
}

// EventCommitsWait is the kind of the event that says that commits wait.
const EventCommitsWait = "commits.wait"

// warnCommitWait says, once while it lasts, that a commit has waited for long, and for whom.
func warnCommitWait(d *Decision, v View, primary *Member) {
	waited := primary.Report.Waiting
	if waited < CommitWaitWarning {
		return
	}
	text := fmt.Sprintf("a commit has waited for %s for %s", waited.Round(time.Second), v.missingAcks(primary))
	if d.Waiting == "" {
		d.Waiting = text
	}
	if !v.CommitWaitWarned {
		d.Events = append(d.Events, event(v, model.SeverityWarning, EventCommitsWait, primary.Incarnation, "%s", text))
	}
}

// missingAcks says whose acknowledgement is missing.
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
		return "its rule to come into force"
	}
	return v.formatRule(missing)
}
