package ha

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// leaderFailed says whether the leader is to be replaced, and why; a reason without failure is a
// doubt that is being looked into.
func leaderFailed(v *View, leader *Member) (why string, failed bool) {
	switch {
	case leader == nil:
		return "the leader's instance exists no more", true
	case leader.fresh() && (leader.Report.IncarnationLost != "" || leader.Report.State == Absent):
		return leader.Instance + " lost its data: " + leader.Report.IncarnationLost, true
	case leader.fresh() && leader.Report.Failed != "":
		return leader.Instance + ": " + leader.Report.Failed, true
	case leader.fresh() && leader.Report.DiskFull && heir(v, leader):
		return "the disk of " + leader.Instance + " is full", true
	case leader.fresh() && deaf(leader) && heir(v, leader):
		return fmt.Sprintf("%s has closed, since its host is heard but has heard no server for %s", leader.Instance,
			leader.Report.StoreAge.Round(time.Second)), true
	case leader.fresh() && hung(v, leader) && !leader.Report.was():
		return fmt.Sprintf("%s has not come up, without progress for %s", leader.Instance, leader.Idle.Round(time.Second)), true
	case leader.fresh() && hung(v, leader):
		return fmt.Sprintf("%s has not answered for %s", leader.Instance, leader.Report.ProofAge.Round(time.Second)), true
	case leader.heard() && !leader.quiet() && v.CutOff == 0:
		return "", false
	}
	silence := fmt.Sprintf("the host of %s (%s) has been silent for %s", leader.Instance, leader.Host, leader.Age.Round(Tick))
	over := leader.Age > leader.detect()
	if v.CutOff > 0 && !leader.quiet() { // as good as silent: those who are asked have as long to reach it
		silence = fmt.Sprintf("the host of %s (%s) speaks, and hears neither servers nor members", leader.Instance, leader.Host)
		over = v.CutOff > leader.detect()-leader.asked()
	}
	probes, _ := probesOf(v, leader)
	switch {
	case probes.Progress && v.Unheeded <= HangTimeout:
		return silence + ", but its members see it working", false
	case probes.Progress:
		return silence + ", and its commits cannot return: too few of those that they wait for stream from it, and nobody there asks others", true
	case probes.Answered && !probes.Closed && leader.Age <= HangTimeout: // a refusal may be a firewall's
		return silence + ", but its Postgres answers", false
	case probes.Refused && !probes.Answered && leader.quiet():
		return silence + " and its Postgres is gone", true
	case probes.Closed && planted.ClosedLeaderVetoes.On():
		return silence + ", but its members see it", false
	case probes.Closed && over:
		return silence + ", and its Postgres is closed, which nobody there will open", true
	}
	return silence, over
}

// quiet says whether its host has been silent for so long that its members are asked.
func (m *Member) quiet() bool { return m.Age > m.asked() }

// asked is that silence.
func (m *Member) asked() time.Duration { return AskAfter - m.sooner() }

// cutOff says whether a leader's host hears nobody, it seems, while others could lead.
func cutOff(v *View, leader *Member) bool {
	if leader == nil || !leader.Report.CutOff {
		return false
	}
	_, others := canRecruit(*v)
	return others
}

// deaf says whether a leader has closed because nothing reaches its host any more: it will not learn of any
// decision, and members cannot acknowledge to it, however long it is heard.
func deaf(leader *Member) bool {
	r := leader.Report
	return r.Primary && r.State == Running && !r.Open && r.StoreAge > FenceAfter
}

// hung says whether a server that is there does nothing: it has answered no probe of its own host for long,
// its log stands still, and somebody waits for it. A server in recovery has no log of its own that could
// move; its Progress is what it reads. The members' eyes shorten the time, and their seeing it work ends it.
func hung(v *View, leader *Member) bool {
	r, limit := leader.Report, HangTimeout
	probes, asked := probesOf(v, leader)
	if r.was() && r.Frozen || r.State == Running && asked && !probes.Progress { // mute alone is also who holds a lock on pg_authid
		limit = HangSeen
	}
	waited := r.Waiting > 0 || asked || r.State != Running
	return !planted.HungLeaderVetoed.On() && !probes.Progress && waited && r.ProofAge > limit && leader.Idle > limit
}

// was says whether a server took sessions: one that recovers has its own pace.
func (r *Report) was() bool { return r.State == Running || r.Mute }

// heir says whether somebody in contact could lead instead, so that giving up a leader that still
// reads is no loss.
func heir(v *View, leader *Member) bool {
	for i := range v.Members {
		if m := &v.Members[i]; m != leader && m.fresh() && m.Report.State == Running && m.revoked() == "" {
			return true
		}
	}
	return false
}

// toAsk are those who are to prove the leader themselves: while its host is silent, or its server has not
// proven its health for a while, or it says that nobody answers it.
func toAsk(v View, leader *Member) []model.Incarnation {
	if !leader.quiet() && v.CutOff == 0 && (leader.Report.ProofAge <= AskUnproven || !leader.Report.was()) {
		return nil
	}
	return askable(v, leader)
}

// looks are what members lately found out about the leader in this epoch.
func looks(v *View, leader *Member) (found []*Probe) {
	for i := range v.Members {
		m := &v.Members[i]
		p := m.Report.Probe
		if m != leader && p != nil && m.fresh() && p.Primary == leader.Incarnation && p.Epoch == v.Leadership.Epoch && p.Age+m.Age <= DetectLeast {
			found = append(found, p)
		}
	}
	return found
}

// probesOf gathers them; asked is false when nobody has looked.
func probesOf(v *View, leader *Member) (all Probe, asked bool) {
	for _, p := range looks(v, leader) {
		asked = true
		all.Progress = all.Progress || p.Progress
		all.Answered = all.Answered || p.Answered
		all.Refused = all.Refused || p.Refused
		all.Closed = all.Closed || p.Closed
	}
	return all, asked
}

// unheeded says whether too few of those who see a leader at work count for its commits, by the names that its server
// goes by: its daemon may be gone, and then nobody there takes out of them who does not stream.
func unheeded(v *View, leader *Member) bool {
	needed, counting := 0, 0
	for _, p := range looks(v, leader) {
		needed = max(needed, p.Needs)
		if p.Progress && p.Counts {
			counting++
		}
	}
	return counting < needed
}

// askable are the members in contact, but for those who have just looked.
func askable(v View, leader *Member) (ask []model.Incarnation) {
	for i := range v.Members {
		m := &v.Members[i]
		if p := m.Report.Probe; m != leader && m.fresh() && (p == nil || p.Primary != leader.Incarnation || p.Age+m.Age >= Heartbeat) {
			ask = append(ask, m.Incarnation)
		}
	}
	return ask
}

// WaitKind is the kind of the event that says that commits wait.
const WaitKind = "commits.wait"

// tellWait says, once while it lasts, that a commit has waited for long, and for whom.
func tellWait(d *Decision, v View, leader *Member) {
	waited := leader.Report.Waiting
	if waited < WaitTold {
		return
	}
	text := fmt.Sprintf("a commit has waited for %s for %s", waited.Round(time.Second), v.awaited(leader))
	if d.Waiting == "" {
		d.Waiting = text
	}
	if !v.WaitTold {
		d.Events = append(d.Events, event(v, model.SeverityWarning, WaitKind, leader.Incarnation, "%s", text))
	}
}

// awaited says whose acknowledgement is missing.
func (v *View) awaited(leader *Member) string {
	rule := v.Leadership.EffectiveRule()
	missing := rule
	missing.Standbys = nil
	for _, incarnation := range rule.Standbys {
		if s, ok := v.sender(leader, incarnation); ok && s.Flushed >= leader.Report.End.LSN {
			missing.Acks--
		} else {
			missing.Standbys = append(missing.Standbys, incarnation)
		}
	}
	if missing.Acks <= 0 {
		return "its rule to come into force"
	}
	return v.ruleText(missing)
}
