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
	report := a.describe(v, seen)
	a.tellLoss(report.IncarnationLost)
	a.mu.Lock()
	now := a.node.Clock()
	if report.Progress != a.report.Progress {
		a.moved = now
	}
	news := !report.Same(&a.report) || v.Leadership.Phase != model.Steady && (!report.SameAll(&a.report) || now-a.told >= ha.Tick)
	if news {
		a.told = now
	}
	a.report, a.observed, a.acked = report, seen, now-a.lapse
	a.mu.Unlock()
	if news {
		poke(a.node.wake)
	}
}

func (a *agent) describe(v ha.InstanceView, seen Observed) ha.Report {
	doing := ha.Doing{Problem: a.problem, Restarted: a.report.Restarted}
	if a.doing != nil {
		doing.Step = &a.doing.task.Step
	}
	if a.lost != nil {
		doing.Lost = a.lost.Error()
	}
	return ha.Describe(v, seen, doing)
}

// still is for how long no progress of the instance has been seen.
func (a *agent) still() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.node.Clock() - a.moved
}

// current is the report as it is to be sent now: ages are counted to this moment.
func (a *agent) current(now time.Duration) ha.Report {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.report
	r.ProofAge, r.Vouched = now-a.proven, now-a.vouching.at
	if r.Primary {
		r.Unacked, r.Busy = now-a.acked, r.Open && now-a.moved <= ha.Fresh
	}
	if a.probe != nil && now-a.probed < ha.DetectLeast {
		p := *a.probe
		p.Age = now - a.probed
		r.Probe = &p
	}
	return r
}
