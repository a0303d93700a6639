package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// heartbeatTimeout is how old a heartbeat may be before an instance counts as silent: several are missing then,
// and whoever should have reacted has had the time to.
const heartbeatTimeout = 2 * time.Second

// HealthView is what a cluster's health is judged by.
type HealthView struct {
	Cluster    *model.Cluster
	Leadership *model.Leadership // nil before anything was placed
	Instances  []*model.Instance
	Live       []Live
	Drained    []string // hosts that are to carry no instances
	Blind      bool     // the daemon gets no heartbeats: only the replicated state is judged
}

// Health says how well a cluster is, why, who would end what is not well, and what to do. It is a pure
// function, so the same view gives the same answer on every daemon and in every test.
func Health(v HealthView) ClusterStatus {
	h := &healthChecker{HealthView: v, live: map[model.Incarnation]Live{}}
	for _, l := range v.Live {
		h.live[l.Incarnation] = l
	}
	status := ClusterStatus{Name: v.Cluster.Name, Blind: v.Blind}
	if l := v.Leadership; l != nil {
		status.Epoch, status.Phase = l.Epoch, l.Phase
		status.Primary = h.name(l.Primary)
	}
	switch {
	case v.Cluster.Deleted != nil:
		left := FormatDuration(v.Cluster.Deleted.Keep - v.Cluster.Deleted.Kept.Truncate(time.Hour))
		status.Health, status.Summary = LevelStopped, "deleted; the data is kept for "+left+" more; pgctl undelete "+v.Cluster.Name+" brings it back"
		h.checkStopped()
	case v.Cluster.Spec.Instances == 0:
		status.Health, status.Summary = LevelStopped, "stopped: numberOfInstances is 0; the data is kept"
		h.checkStopped()
	default:
		h.checkAll()
		status.Health, status.Summary = LevelWell, h.healthySummary()
	}
	slices.SortStableFunc(h.problems, func(a, b Problem) int {
		return cmp.Compare(b.Level.severity(), a.Level.severity())
	})
	status.Problems = append([]Problem{}, h.problems...)
	if len(h.problems) > 0 {
		status.Health, status.Summary = h.problems[0].Level, h.problems[0].What
	}
	return status
}

// healthChecker collects the problems of one cluster.
type healthChecker struct {
	HealthView
	live     map[model.Incarnation]Live
	problems []Problem
}

func (h *healthChecker) add(p Problem) { h.problems = append(h.problems, p) }

// checkAll looks at everything there is: first whether it can be written to, then redundancy.
func (h *healthChecker) checkAll() {
	name, l := h.Cluster.Name, h.Leadership
	if l == nil || len(h.Instances) == 0 {
		h.add(Problem{
			Level: LevelDown, What: "no instance has a host yet",
			Do: "wait, or see in pgctl events " + name + " which hosts were considered and why not taken",
		})
		return
	}
	switch l.Phase {
	case model.Bootstrapping:
		h.checkBootstrapping()
	case model.Steady:
		h.checkSteady()
	case model.Recruiting:
		h.checkRecruiting()
	case model.Promoting:
		h.checkPromoting()
	default:
		h.checkUnknown()
	}
	for _, i := range h.Instances {
		if i.Incarnation != l.Primary && i.Desired == model.DesiredRunning {
			h.checkStandby(i)
		}
	}
	if running := h.desiredRunning(); running < h.Cluster.Spec.Instances {
		h.add(Problem{
			Level: LevelDegraded,
			What:  fmt.Sprintf("%d of %d instances have a host", running, h.Cluster.Spec.Instances),
			Do:    "see in pgctl events " + name + " why the others could not be placed",
		})
	}
	h.checkSpec()
	if l.Paused {
		h.add(Problem{
			Level: LevelDegraded, What: "automatic failover is paused",
			Why: "somebody paused it; a lost leader is not replaced until it is resumed",
		})
	}
}

// desiredRunning counts the instances that should run.
func (h *healthChecker) desiredRunning() int {
	n := 0
	for _, i := range h.Instances {
		if i.Desired == model.DesiredRunning {
			n++
		}
	}
	return n
}

// bootstrapping: the first instance is being made.
func (h *healthChecker) checkBootstrapping() {
	p := Problem{Level: LevelDown, What: "it is being created", EndedBy: h.refs(h.Leadership.Primary)}
	if i, ok := h.instance(h.Leadership.Primary); ok {
		p.Instance, p.Host, p.Why = i.Name, i.Host, "the first instance is not ready"
		if live := h.live[i.Incarnation]; live.Doing != "" {
			p.Why = live.Doing
		}
		if text, failed := h.failure(i); failed {
			p.Why, p.Do = text, "see "+i.Host+"; if it is gone for good another host is taken"
		}
	}
	h.add(p)
}

// steady: there is a leader; does it serve, and can it commit?
func (h *healthChecker) checkSteady() {
	l := h.Leadership
	primary, ok := h.instance(l.Primary)
	if !ok {
		h.add(Problem{
			Level: LevelDown, What: "the leader has no instance", Why: "life " + string(l.Primary) + " is assigned to no host",
			Do: "pgctl failover " + h.Cluster.Name + " --to INSTANCE",
		})
		return
	}
	if !h.Blind {
		h.checkPrimary(primary)
		h.checkArchive(primary)
		h.checkVacuum(primary)
	}
	h.checkRedundancy(primary)
}

// checkPrimary looks at what is heard of a steady leader.
func (h *healthChecker) checkPrimary(primary *model.Instance) {
	live := h.live[primary.Incarnation]
	text, failed := h.failure(primary)
	p := Problem{Level: LevelDown, Instance: primary.Name, Host: primary.Host, EndedBy: h.refs(primary.Incarnation)}
	rule := h.Leadership.EffectiveRule()
	streaming := h.streaming(rule)
	switch {
	case failed && h.unreachable(primary.Incarnation) && len(streaming) > 0 && len(streaming) >= rule.Acks:
		// Its standbys still receive: Postgres lives, the daemon does not.
		p.Level, p.What = LevelDegraded, "the daemon of the leader's host is silent, Postgres serves on"
		p.Why, p.Do = text, "start pgctl on host "+primary.Host
	case live.Full && !h.unreachable(primary.Incarnation):
		p.What, p.Why = "the disk of the leader "+primary.Name+" is full", "what needs room cannot be written, until another instance can take over"
		p.Do = "make room on host " + primary.Host + ", where its data is; then writes go on by themselves"
	case failed:
		p.What, p.Why = "the leader "+primary.Name+" does not serve", text
		p.EndedBy, p.Do = h.failoverAdvice(primary)
	case !live.Open && !h.Leadership.Serving:
		p.What = "it is new and waits for its members"
		p.Why = fmt.Sprintf("it opens when %s", standbysCaughtUp(h.Cluster.Spec.Acks()))
		p.EndedBy = h.refsExcept(primary.Incarnation)
	case !live.Open:
		p.What, p.Why = "the leader "+primary.Name+" lets no clients in", "it opens when its rule's members have proven "+
			"that they follow it"
		p.EndedBy = h.refsOf(rule.Standbys)
	case rule.Acks > len(streaming):
		p.What = "commits wait"
		p.Why = fmt.Sprintf("%s must acknowledge, and %d of %s stream", countStandbys(rule.Acks), len(streaming),
			h.names(rule.Standbys))
		p.EndedBy = h.refsOf(without(rule.Standbys, streaming))
		p.Do = "they are taken out of the rule within seconds, unless the cluster is strict"
	case live.Unguarded != "":
		p.Level, p.What = LevelDegraded, "no guard watches the leader "+primary.Name
		p.Why = live.Unguarded + "; if its daemon hangs, nobody stops it when its lease is over"
		p.Do = "start pgctl-guard on host " + primary.Host
	default:
		return
	}
	h.add(p)
}

// checkArchive says when the log is not archived.
func (h *healthChecker) checkArchive(primary *model.Instance) {
	if reason := h.live[primary.Incarnation].Unarchived; reason != "" {
		h.add(Problem{
			Level: LevelDegraded, Instance: primary.Name, Host: primary.Host, What: "the log of " + h.Cluster.Name + " is not archived",
			Why: reason, Do: "see that " + h.Cluster.Spec.Archive.Dir + " is there on host " + primary.Host + ", has room, and is open to the user of Postgres",
		})
	}
}

// checkVacuum says when a slot keeps rows that were deleted long ago.
func (h *healthChecker) checkVacuum(primary *model.Instance) {
	slot := h.live[primary.Incarnation].HoldsVacuum
	if slot == "" {
		return
	}
	p := Problem{
		Level: LevelDegraded, Instance: primary.Name, Host: primary.Host, What: "VACUUM cannot remove old rows",
		Why: "the slot " + slot + " keeps them for a reader that is far behind", Do: "have it go on, or drop the slot",
	}
	for _, i := range h.Instances {
		if i.Incarnation.Slot() == slot {
			p.Why = "they are kept for " + i.Name + ", which is away, or has run a query for long"
			p.Do = "bring it back, or end the query"
		}
	}
	h.add(p)
}

// checkRedundancy compares the rule with the one that was asked for.
func (h *healthChecker) checkRedundancy(primary *model.Instance) {
	l, desired := h.Leadership, h.Cluster.Spec.Acks()
	if h.Cluster.Spec.Durability.AcrossDataCenters {
		desired = max(l.Rule.Acks, min(desired, 1)) // how many follows from where the leader is
	}
	if l.Mode != model.Quorum || l.Rule.Acks == desired || !l.Serving {
		return
	}
	p := Problem{
		Level: LevelDegraded, Instance: primary.Name, Host: primary.Host, EndedBy: h.refsExcept(primary.Incarnation, l.Rule.Standbys...),
		What: fmt.Sprintf("a commit waits for %s instead of %d", countStandbys(l.Rule.Acks), desired),
		Why:  "the other standbys are down, behind, or not ready yet",
	}
	switch {
	case l.Rule.Acks > desired:
		p.Why = "the rule is being changed, a step at a time"
	case l.Rule.Acks == 0:
		p.What = "commits are on the leader alone"
		p.Why = "no standby is in the rule, so only " + primary.Name + " can lead; losing its disk loses data"
	}
	h.add(p)
}

// healthySummary is the sentence for a cluster without problems.
func (h *healthChecker) healthySummary() string {
	if h.Leadership == nil {
		return ""
	}
	rule := h.Leadership.EffectiveRule()
	text := h.name(h.Leadership.Primary) + " leads"
	switch n := len(rule.Standbys); {
	case rule.Acks > 0:
		text += fmt.Sprintf("; a commit waits for %d of %d standby%s", rule.Acks, n, plural(n))
	case h.Leadership.Mode == model.Lease && h.desiredRunning() > 1:
		text += "; commits wait for nobody (asynchronous)"
	}
	if h.Blind {
		text += "; not checked: this daemon hears no heartbeats"
	}
	return text
}

// standbysCaughtUp says how many must be there.
func standbysCaughtUp(n int) string {
	if n == 1 {
		return "1 standby has caught up"
	}
	return fmt.Sprintf("%d standbys have caught up", n)
}

func countStandbys(n int) string { return fmt.Sprintf("%d standby%s", n, plural(n)) }

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

// names lists lives by their instances' names.
func (h *healthChecker) names(incarnations []model.Incarnation) string {
	var names []string
	for _, incarnation := range incarnations {
		if name := h.name(incarnation); name != "" {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}
