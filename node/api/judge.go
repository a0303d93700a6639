package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// silence is how old a heartbeat may be before an instance counts as silent: several are missing then,
// and whoever should have reacted has had the time to.
const silence = 2 * time.Second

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
	j := &judge{HealthView: v, live: map[model.Incarnation]Live{}}
	for _, l := range v.Live {
		j.live[l.Incarnation] = l
	}
	status := ClusterStatus{Name: v.Cluster.Name, Blind: v.Blind}
	if l := v.Leadership; l != nil {
		status.Epoch, status.Phase = l.Epoch, l.Phase
		status.Primary = j.name(l.Primary)
	}
	switch {
	case v.Cluster.Deleted != nil:
		left := FormatDuration(v.Cluster.Deleted.Keep - v.Cluster.Deleted.Kept.Truncate(time.Hour))
		status.Health, status.Summary = LevelStopped, "deleted; the data is kept for "+left+" more; pgctl undelete "+v.Cluster.Name+" brings it back"
		j.stopping()
	case v.Cluster.Spec.Instances == 0:
		status.Health, status.Summary = LevelStopped, "stopped: numberOfInstances is 0; the data is kept"
		j.stopping()
	default:
		j.all()
		status.Health, status.Summary = LevelWell, j.wellSummary()
	}
	slices.SortStableFunc(j.problems, func(a, b Problem) int {
		return cmp.Compare(b.Level.severity(), a.Level.severity())
	})
	status.Problems = append([]Problem{}, j.problems...)
	if len(j.problems) > 0 {
		status.Health, status.Summary = j.problems[0].Level, j.problems[0].What
	}
	return status
}

// judge collects the problems of one cluster.
type judge struct {
	HealthView
	live     map[model.Incarnation]Live
	problems []Problem
}

func (j *judge) add(p Problem) { j.problems = append(j.problems, p) }

// all looks at everything there is: first whether it can be written to, then redundancy.
func (j *judge) all() {
	name, l := j.Cluster.Name, j.Leadership
	if l == nil || len(j.Instances) == 0 {
		j.add(Problem{
			Level: LevelDown, What: "no instance has a host yet",
			Do: "wait, or see in pgctl events " + name + " which hosts were considered and why not taken",
		})
		return
	}
	switch l.Phase {
	case model.Bootstrapping:
		j.bootstrapping()
	case model.Steady:
		j.steady()
	case model.Recruiting:
		j.recruiting()
	case model.Promoting:
		j.promoting()
	default:
		j.unknown()
	}
	for _, i := range j.Instances {
		if i.Incarnation != l.Primary && i.Desired == model.DesiredRunning {
			j.member(i)
		}
	}
	if running := j.running(); running < j.Cluster.Spec.Instances {
		j.add(Problem{
			Level: LevelDegraded,
			What:  fmt.Sprintf("%d of %d instances have a host", running, j.Cluster.Spec.Instances),
			Do:    "see in pgctl events " + name + " why the others could not be placed",
		})
	}
	j.asDeclared()
	if l.Paused {
		j.add(Problem{
			Level: LevelDegraded, What: "automatic failover is paused",
			Why: "somebody paused it; a lost leader is not replaced until it is resumed",
		})
	}
}

// running counts the instances that should run.
func (j *judge) running() int {
	n := 0
	for _, i := range j.Instances {
		if i.Desired == model.DesiredRunning {
			n++
		}
	}
	return n
}

// bootstrapping: the first instance is being made.
func (j *judge) bootstrapping() {
	p := Problem{Level: LevelDown, What: "it is being created", EndedBy: j.places(j.Leadership.Primary)}
	if i, ok := j.instance(j.Leadership.Primary); ok {
		p.Instance, p.Host, p.Why = i.Name, i.Host, "the first instance is not ready"
		if live := j.live[i.Incarnation]; live.Doing != "" {
			p.Why = live.Doing
		}
		if text, bad := j.trouble(i); bad {
			p.Why, p.Do = text, "see "+i.Host+"; if it is gone for good another host is taken"
		}
	}
	j.add(p)
}

// steady: there is a leader; does it serve, and can it commit?
func (j *judge) steady() {
	l := j.Leadership
	leader, ok := j.instance(l.Primary)
	if !ok {
		j.add(Problem{
			Level: LevelDown, What: "the leader has no instance", Why: "life " + string(l.Primary) + " is assigned to no host",
			Do: "pgctl failover " + j.Cluster.Name + " --to INSTANCE",
		})
		return
	}
	if !j.Blind {
		j.primaryServes(leader)
		j.archive(leader)
		j.vacuum(leader)
	}
	j.redundancy(leader)
}

// primaryServes looks at what is heard of a steady leader.
func (j *judge) primaryServes(leader *model.Instance) {
	live := j.live[leader.Incarnation]
	text, bad := j.trouble(leader)
	p := Problem{Level: LevelDown, Instance: leader.Name, Host: leader.Host, EndedBy: j.places(leader.Incarnation)}
	rule := j.Leadership.EffectiveRule()
	streaming := j.streaming(rule)
	switch {
	case bad && j.silent(leader.Incarnation) && len(streaming) > 0 && len(streaming) >= rule.Acks:
		// Its standbys still receive: Postgres lives, the daemon does not.
		p.Level, p.What = LevelDegraded, "the daemon of the leader's host is silent, Postgres serves on"
		p.Why, p.Do = text, "start pgctl on host "+leader.Host
	case live.Full && !j.silent(leader.Incarnation):
		p.What, p.Why = "the disk of the leader "+leader.Name+" is full", "what needs room cannot be written, until another instance can take over"
		p.Do = "make room on host " + leader.Host + ", where its data is; then writes go on by themselves"
	case bad:
		p.What, p.Why = "the leader "+leader.Name+" does not serve", text
		p.EndedBy, p.Do = j.successors(leader)
	case !live.Open && !j.Leadership.Serving:
		p.What = "it is new and waits for its members"
		p.Why = fmt.Sprintf("it opens when %s", acknowledgers(j.Cluster.Spec.Acks()))
		p.EndedBy = j.others(leader.Incarnation)
	case !live.Open:
		p.What, p.Why = "the leader "+leader.Name+" lets no clients in", "it opens when its rule's members have proven "+
			"that they follow it"
		p.EndedBy = j.placesOf(rule.Standbys)
	case rule.Acks > len(streaming):
		p.What = "commits wait"
		p.Why = fmt.Sprintf("%s must acknowledge, and %d of %s stream", instances(rule.Acks), len(streaming),
			j.names(rule.Standbys))
		p.EndedBy = j.placesOf(without(rule.Standbys, streaming))
		p.Do = "they are taken out of the rule within seconds, unless the cluster is strict"
	case live.Unguarded != "":
		p.Level, p.What = LevelDegraded, "no guard watches the leader "+leader.Name
		p.Why = live.Unguarded + "; if its daemon hangs, nobody stops it when its lease is over"
		p.Do = "start pgctl-guard on host " + leader.Host
	default:
		return
	}
	j.add(p)
}

// archive says when the log is not archived.
func (j *judge) archive(leader *model.Instance) {
	if why := j.live[leader.Incarnation].Unarchived; why != "" {
		j.add(Problem{
			Level: LevelDegraded, Instance: leader.Name, Host: leader.Host, What: "the log of " + j.Cluster.Name + " is not archived",
			Why: why, Do: "see that " + j.Cluster.Spec.Archive.Dir + " is there on host " + leader.Host + ", has room, and is open to the user of Postgres",
		})
	}
}

// vacuum says when a slot keeps rows that were deleted long ago.
func (j *judge) vacuum(leader *model.Instance) {
	slot := j.live[leader.Incarnation].HoldsVacuum
	if slot == "" {
		return
	}
	p := Problem{
		Level: LevelDegraded, Instance: leader.Name, Host: leader.Host, What: "VACUUM cannot remove old rows",
		Why: "the slot " + slot + " keeps them for a reader that is far behind", Do: "have it go on, or drop the slot",
	}
	for _, i := range j.Instances {
		if i.Incarnation.Slot() == slot {
			p.Why = "they are kept for " + i.Name + ", which is away, or has run a query for long"
			p.Do = "bring it back, or end the query"
		}
	}
	j.add(p)
}

// redundancy compares the rule with the one that was asked for.
func (j *judge) redundancy(leader *model.Instance) {
	l, wanted := j.Leadership, j.Cluster.Spec.Acks()
	if j.Cluster.Spec.Durability.AcrossDataCenters {
		wanted = max(l.Rule.Acks, min(wanted, 1)) // how many follows from where the leader is
	}
	if l.Mode != model.Quorum || l.Rule.Acks == wanted || !l.Serving {
		return
	}
	p := Problem{
		Level: LevelDegraded, Instance: leader.Name, Host: leader.Host, EndedBy: j.others(leader.Incarnation, l.Rule.Standbys...),
		What: fmt.Sprintf("a commit waits for %s instead of %d", instances(l.Rule.Acks), wanted),
		Why:  "the other standbys are down, behind, or not ready yet",
	}
	switch {
	case l.Rule.Acks > wanted:
		p.Why = "the rule is being changed, a step at a time"
	case l.Rule.Acks == 0:
		p.What = "commits are on the leader alone"
		p.Why = "no standby is in the rule, so only " + leader.Name + " can lead; losing its disk loses data"
	}
	j.add(p)
}

// wellSummary is the sentence for a cluster without problems.
func (j *judge) wellSummary() string {
	if j.Leadership == nil {
		return ""
	}
	rule := j.Leadership.EffectiveRule()
	text := j.name(j.Leadership.Primary) + " leads"
	switch n := len(rule.Standbys); {
	case rule.Acks > 0:
		text += fmt.Sprintf("; a commit waits for %d of %d standby%s", rule.Acks, n, plural(n))
	case j.Leadership.Mode == model.Lease && j.running() > 1:
		text += "; commits wait for nobody (asynchronous)"
	}
	if j.Blind {
		text += "; not checked: this daemon hears no heartbeats"
	}
	return text
}

// acknowledgers says how many must be there.
func acknowledgers(n int) string {
	if n == 1 {
		return "1 standby has caught up"
	}
	return fmt.Sprintf("%d standbys have caught up", n)
}

func instances(n int) string { return fmt.Sprintf("%d standby%s", n, plural(n)) }

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

// names lists lives by their instances' names.
func (j *judge) names(incarnations []model.Incarnation) string {
	var names []string
	for _, incarnation := range incarnations {
		if name := j.name(incarnation); name != "" {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}
