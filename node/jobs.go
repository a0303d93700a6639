package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// ErrSuperseded is the cause with which the context of a step is canceled when its result is no longer wanted. Any
// other cause means that the daemon is stopping, and the next one can resume the step.
var ErrSuperseded = errors.New("step was superseded")

// jobResumeTime is how long new jobs wait after a daemon has started its agents. Meanwhile the jobs that the previous
// daemon left running take their slots, so that a restart does not exceed the limit.
const jobResumeTime = 2 * time.Second

// queuedStep is an agent's entry in the job queue. A step waits there before it starts, not while it runs: an
// instance whose rewind is queued stays up and can take part in an election.
type queuedStep struct {
	action ha.Action
	ticket *jobqueue.Ticket
}

// queueStep makes the agent's entry in the job queue match the steps that ha.Act has returned for v. If the next step
// must wait, it returns the reason.
func (a *agent) queueStep(v ha.InstanceView, observed Observation, steps []ha.Step) (waiting string) {
	if a.op != nil {
		return ""
	}
	if len(steps) == 0 || steps[0].Action != a.queued.action {
		a.dequeueStep()
	}
	if len(steps) == 0 || steps[0].Action.JobName() == "" {
		return ""
	}

	action := steps[0].Action
	priority := jobPriority(v)
	cluster, _ := a.node.Store.State().Cluster(a.self.Cluster)
	name := action.JobName()
	if action == ha.Initialize && cluster.Status.Data.Origin != nil {
		name = "the restore"
	}
	if action == ha.Clone && cluster.Status.Restore.Displaces(a.self.Name) {
		return "a restore is using its place"
	}
	if observed.HasJob || cluster.Status.Upgrade.Exclusive() {
		priority = jobqueue.Immediate
	}
	if priority > jobqueue.Blocking && a.node.Clock() < time.Duration(a.node.newJobsFrom.Load()) {
		return fmt.Sprintf("%s is queued on host %s (its daemon is starting)", name, a.self.Host)
	}

	if a.queued.ticket == nil {
		job := jobqueue.Job{Priority: priority, Owner: cluster.Team, OnAdmit: func() { notify(a.wake) }}
		if a.failures.action == action {
			job.Failures = a.failures.count
		}
		a.queued = queuedStep{action, a.node.Jobs.Add(job)}
	}
	a.queued.ticket.SetPriority(priority)

	waiting = a.queued.ticket.Waiting()
	if waiting == "" {
		a.queued.ticket.SetPriority(jobPriority(v)) // a resumed copy must not occupy the slots of urgent jobs
		return ""
	}

	waiting = fmt.Sprintf("%s is queued on host %s (%s)", name, a.self.Host, waiting)
	if a.lastError != "" && observed.State == ha.Running { // otherwise it is in Report.LastError
		waiting += "; last error: " + a.lastError
	}
	return waiting
}

// dequeueStep gives up the agent's place or slot in the job queue, if it has one.
func (a *agent) dequeueStep() {
	if a.queued.ticket != nil {
		a.queued.ticket.Done()
	}
	a.queued = queuedStep{}
}

// jobPriority ranks the heavy work of an instance by how little redundancy its cluster has without it.
func jobPriority(v ha.InstanceView) jobqueue.Priority {
	l := v.Leadership
	switch {
	case l.Phase == model.Bootstrapping:
		return jobqueue.Create + 1 // finish the clusters that have been started
	case l.Phase == model.Following:
		return jobqueue.Create
	case l.Phase != model.Steady:
		return jobqueue.Immediate
	case !l.Serving:
		return jobqueue.Create
	}

	// The source may have been fetched long ago, and a strict rule keeps failed standbys. Trust the lower count.
	rule := l.EffectiveRule()
	standbys := 0
	for _, incarnation := range v.Source.Streaming {
		if incarnation != v.Self.Incarnation && (rule.Acks == 0 || slices.Contains(rule.Standbys, incarnation)) {
			standbys++
		}
	}
	if standbys < rule.Acks {
		return jobqueue.Blocking
	}
	return jobqueue.Repair + jobqueue.Priority(standbys)
}
