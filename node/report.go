package node

import (
	"errors"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/standby"
)

// ErrVolumePending is wrapped by an InstanceOpener while a volume of the instance has yet to be created or mounted.
// It never does that itself, because other instances wait for it.
var ErrVolumePending = errors.New("waiting for a volume")

// ErrStillFlushing is returned by an InstanceOpener while the instance's previous incarnation needs more time to
// write its pages before it is stopped.
var ErrStillFlushing = errors.New("waiting for a restartpoint of the previous incarnation")

// ErrWithdrawn is returned by an InstanceOpener for a member of a failed adoption, whose data is about to be moved out.
var ErrWithdrawn = errors.New("the adoption has been given up")

// IsPending reports whether an error of an InstanceOpener only means that it must be called again.
func IsPending(err error) bool {
	return errors.Is(err, ErrVolumePending) || errors.Is(err, ErrStillFlushing) || errors.Is(err, ErrWithdrawn)
}

// ReinitRequiredError wraps a step failure that can only be repaired by reinitializing the instance.
type ReinitRequiredError struct{ Err error }

// Error returns the message of the cause.
func (e ReinitRequiredError) Error() string { return e.Err.Error() }

// Unwrap returns the error of the step.
func (e ReinitRequiredError) Unwrap() error { return e.Err }

// publish updates the instance's report and triggers a heartbeat if its state changed. During an election it
// also does so on every controller tick while it is in a hurry, so that a lost datagram causes no delay.
func (a *agent) publish(v ha.InstanceView, observed Observation, queued string) {
	report := a.buildReport(v, observed, queued)
	a.reportLoss(report.IncarnationLost)

	a.mu.Lock()
	now := a.node.Clock()
	if report.Progress != a.report.Progress {
		a.progressAt = now
	}
	news := !report.SameStateAndProgress(&a.report)
	if news {
		a.poller.NoteNews(now)
	}
	electing := !v.Leadership.Phase.Stable() && v.Leadership.Phase != model.Bootstrapping
	repeats := a.poller.Hurried() && now-a.announcedAt >= ha.TickInterval
	changed := !report.SameState(&a.report) || (electing && (news || repeats))
	if changed {
		a.announcedAt = now
	}
	if observed.HasStartedSince(&a.observed) {
		a.healthyAt = now
		a.starvedFor = 0
	}
	a.report = report
	a.publishedAt = now
	a.observed = observed
	if a.published != nil {
		close(a.published)
		a.published = nil
	}
	if observed.State != ha.Starting {
		a.ranAsPrimary = observed.Primary
	}
	a.port.observe(&observed, a.op, now)
	a.ackedAt = now - a.replyAge
	a.mu.Unlock()

	if changed {
		notify(a.node.wakeHeartbeat)
	}
	a.node.roles.set(roleOf(&v))
}

func (a *agent) buildReport(v ha.InstanceView, observed Observation, queued string) ha.Report {
	activity := ha.Activity{Queued: queued, LastError: a.currentError(a.node.Clock()), Restarted: a.report.Restarted}
	if a.op != nil {
		activity.Step = &a.op.task.Step
	}
	if a.reinitCause != nil {
		activity.IncarnationLost = a.reinitCause.Error()
	}
	if v.Leadership.Phase == model.Following { // as before the first commit, missing data can simply be created again
		activity.IncarnationLost = standby.Lost(&v)
		v.Leadership.Phase = model.Bootstrapping
	}

	report := ha.NewReport(v, observed, activity)
	op := a.op
	if op != nil && op.task.Action == ha.Initialize && op.task.Cluster.Status.Data.Origin != nil && observed.Detail == "" {
		report.Detail = "the restore is running"
	}
	if report.LastError != "" {
		report.Details.LastErrorReasons = a.lastReasons
	}
	report.Details.Assignment = v.Self.Revision
	if a.op != nil {
		report.Details.Assignment = a.op.task.View.Self.Revision // the step may yet start PostgreSQL
	}
	report.ReplayLag = a.lag.Update(&observed, a.node.Clock())

	if a.node.AddDetails != nil {
		a.node.AddDetails(v.Self, report.Primary, &report.Details)
	}
	return report
}

// idleFor returns the time since the instance last made progress.
func (a *agent) idleFor() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.node.Clock() - a.progressAt
}

// currentReport returns the latest report with its ages computed as of now.
func (a *agent) currentReport(now, storeAge time.Duration) ha.Report {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.reportAt(now, storeAge)
}

// heartbeatPayload returns the encoded currentReport, and whether that is Writing. Only Node.sendHeartbeat may call it.
func (a *agent) heartbeatPayload(now, storeAge time.Duration, complete bool) (_ []byte, writing bool, _ error) {
	a.mu.Lock()
	r := a.reportAt(now, storeAge)
	source := reportSource{
		publishedAt: a.publishedAt, portError: r.PortError, writing: r.Writing, overloaded: r.Overloaded, probe: r.Probe,
	}
	a.mu.Unlock()

	payload, err := a.encoder.encode(r, source, complete)
	return payload, r.Writing, err
}

// reportAt needs mu.
func (a *agent) reportAt(now, storeAge time.Duration) ha.Report {
	r := a.report
	r.HealthCheckAge = now - a.healthyAt
	r.FailsafeAge = now - a.failsafe.approvedAt
	r.StarvedFor = a.starvedFor + ha.CheckDelay(a.checkedAt, now)
	r.StoreAge = storeAge
	r.Overloaded = a.node.Budget.Overloaded()
	r.PortError = a.port.failure
	if r.Primary {
		r.UnackedFor = now - a.ackedAt
		r.Writing = r.Open && a.pace.IsWriting(now-a.progressAt-a.postponed)
	}
	if a.probe != nil && now-a.probedAt < ha.ConfirmedHangTimeout {
		p := *a.probe
		p.Age = now - a.probedAt
		r.Probe = &p
	}
	return r
}
