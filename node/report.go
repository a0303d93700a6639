package node

import (
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// CopyNeeded wraps the error of a step after which only a fresh copy of the data helps.
type CopyNeeded struct{ Err error }

// Error is what went wrong.
func (e CopyNeeded) Error() string { return e.Err.Error() }

// Unwrap gives the cause.
func (e CopyNeeded) Unwrap() error { return e.Err }

// publish makes what was seen this host's word about the instance, and sends it at once when it is news. During
// an election it is said again at every tick of the controllers: a beat that got lost must not delay them.
func (a *agent) publish(v ha.InstanceView, seen Observed) {
	report := a.buildReport(v, seen)
	a.reportLoss(report.IncarnationLost)
	a.mu.Lock()
	now := a.node.Clock()
	if report.Progress != a.report.Progress {
		a.progressAt = now
	}
	changed := !report.Same(&a.report) || v.Leadership.Phase != model.Steady && (!report.SameAll(&a.report) || now-a.announcedAt >= ha.Tick)
	if changed {
		a.announcedAt = now
	}
	a.report, a.observed, a.ackedAt = report, seen, now-a.replyAge
	a.mu.Unlock()
	if changed {
		notify(a.node.wakeHeartbeat)
	}
}

func (a *agent) buildReport(v ha.InstanceView, seen Observed) ha.Report {
	busy := ha.Doing{Problem: a.lastError, Restarted: a.report.Restarted}
	if a.op != nil {
		busy.Step = &a.op.task.Step
	}
	if a.reinitCause != nil {
		busy.Lost = a.reinitCause.Error()
	}
	return ha.Describe(v, seen, busy)
}

// idleFor is for how long no progress of the instance has been seen.
func (a *agent) idleFor() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.node.Clock() - a.progressAt
}

// currentReport is the report as it is to be sent now: ages are counted to this moment.
func (a *agent) currentReport(now time.Duration) ha.Report {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.report
	r.ProofAge, r.Vouched = now-a.healthyAt, now-a.failsafe.approvedAt
	if r.Primary {
		r.Unacked, r.Busy = now-a.ackedAt, r.Open && now-a.progressAt <= ha.Fresh
	}
	if a.probe != nil && now-a.probedAt < ha.DetectLeast {
		p := *a.probe
		p.Age = now - a.probedAt
		r.Probe = &p
	}
	return r
}
