package instance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/roles"
)

const (
	minBackoff = time.Second
	maxBackoff = time.Minute
	// cancelGracePeriod is how long a background reconciler may take to return once its context is done.
	cancelGracePeriod = time.Second
)

// ErrUnsettled is returned by a background reconciler that has not failed, but is not done either. It is then run again
// within five seconds or so, whatever its needs.
var ErrUnsettled = errors.New("the instance does not match its spec yet")

// BackgroundReconciler describes a Reconciler that runs in its own goroutine, so that it cannot delay other
// reconcilers or a failover. It is started only while PostgreSQL accepts connections, in any role.
//
// It has no timer of its own. It runs when the cluster's spec, epoch or phase, the instance's role or its Inputs have
// changed, when a user asks for a reconciliation, and when one of its Needs is due. A need for [ha.Roles] is due only
// if their version has changed since the last run.
//
// After an error, a panic or a timeout, the delay before the next run doubles, up to a minute or Interval, whichever
// is longer. Changes of status are recorded as the events reconciler.failed and reconciler.recovered.
type BackgroundReconciler struct {
	Name     string        // shown in logs and events
	Interval time.Duration // minimum time from the end of one run to the start of the next
	Timeout  time.Duration // deadline of one run; must be positive
	Needs    []ha.Need     // the facts of the instance that it reads
	// Inputs returns a value that changes with whatever else it reads from the store. It may be nil, and must not block.
	Inputs func(cluster string) uint64
	// OnPrimary restricts it to an instance of which [node.Task.IsOpenPrimary] is true.
	OnPrimary bool
	// Deferrable makes it wait for a reconciliation that is [node.Task.Routine], unless a user asks for one.
	Deferrable bool
	// New returns the reconciler of one instance. It must not block.
	New func(self model.Instance, pg *control.Handle) Reconciler
}

// backgroundReconcilers returns the built-in background reconcilers, followed by those of features.
func backgroundReconcilers(deps Deps, c *components) []BackgroundReconciler {
	builtIn := func(name string, interval, timeout time.Duration, r Reconciler) BackgroundReconciler {
		return BackgroundReconciler{
			Name: name, Interval: interval, Timeout: timeout, Needs: []ha.Need{needAlways},
			New: func(model.Instance, *control.Handle) Reconciler { return r },
		}
	}
	credentials := &credentialKeeper{env: c.env, secrets: c.secrets, changeIndex: deps.Changed}
	readiness := builtIn("readiness", 0, time.Minute, c.observer.readiness)
	readiness.Needs = []ha.Need{needReadinessInputs}
	readiness.Deferrable = true
	return append([]BackgroundReconciler{
		readiness,
		builtIn("acknowledged-wal", 0, time.Minute, recordAcknowledged(c.state)),
		builtIn("diverged-wal", 10*time.Second, time.Minute, c.diverged),
		builtIn("source", time.Second, sourceTimeout, c.observer.source),
		builtIn("parameter-rollback", 0, 10*time.Second, rollbackReconciler(deps, c)),
		builtIn("credentials", 500*time.Millisecond, time.Minute, credentials),
		builtIn("ldap-password", time.Second, 10*time.Second, c.secrets.ldap),
		builtIn("logical-slots", time.Second, time.Minute, c.logical),
		builtIn("permanent-slots", time.Second, time.Minute, &permanentSlots{env: c.env, stands: deps.Stands}),
		builtIn("collations", 0, collationTimeout, c.observer.collations),
	}, deps.Background...)
}

// backgroundRunner runs the background reconcilers of one instance.
type backgroundRunner struct {
	jobs   []*backgroundJob
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func newBackgroundRunner(e env, list []BackgroundReconciler) *backgroundRunner {
	r := &backgroundRunner{}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	for _, spec := range list {
		job := &backgroundJob{env: e, spec: spec, reconciler: spec.New(e.self, e.pg.Handle), outdated: true}
		r.jobs = append(r.jobs, job)
	}
	return r
}

// startDue starts every reconciler that is due and not running. It does not block.
func (r *backgroundRunner) startDue(task node.Task) {
	for _, job := range r.jobs {
		if cause := job.claim(r.ctx, &task); cause != notDue {
			task.Turn.Share()
			r.wg.Go(func() {
				defer task.Turn.Done()
				job.run(r.ctx, task, cause)
			})
		}
	}
}

// stop cancels the running reconcilers and waits for them. It abandons those that exceed cancelGracePeriod.
func (r *backgroundRunner) stop() {
	r.cancel()
	r.wg.Wait()
}

// backgroundJob schedules one background reconciler.
type backgroundJob struct {
	env
	spec       BackgroundReconciler
	reconciler Reconciler

	mu       sync.Mutex
	running  bool
	failures int // consecutive failed runs
	nextRun  time.Duration

	inputs    jobInputs     // of the latest task
	outdated  bool          // they have changed since the last run began, or that has failed
	unsettled int           // consecutive runs that returned ErrUnsettled
	resumeAt  time.Duration // after the last of those
	startedAt time.Duration // of the last run

	rolesSeen roles.Version // before the last call of the reconciler; used only by run
}

// jobInputs is what a background reconciler depends on, apart from the facts that it declares.
type jobInputs struct {
	revision, declared uint64
	epoch              model.Epoch
	phase              model.Phase
	primary, open      bool
}

// runCause is why a background reconciler runs.
type runCause int

const (
	notDue    runCause = iota
	rolesOnly          // unless the version of the roles is still the same
	anyway
)

// claim marks the job as running unless the result is notDue.
func (j *backgroundJob) claim(ctx context.Context, task *node.Task) runCause {
	l := &task.View.Leadership
	inputs := jobInputs{
		revision: task.Cluster.Revision, epoch: l.Epoch, phase: l.Phase,
		primary: task.View.Postgres.Primary, open: task.View.Postgres.Open,
	}
	if j.spec.Inputs != nil {
		inputs.declared = j.spec.Inputs(j.self.Cluster)
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	j.outdated = j.outdated || inputs != j.inputs || task.Requested
	j.inputs = inputs
	if ctx.Err() != nil || j.running || j.now() < j.nextRun || (j.spec.OnPrimary && !task.IsOpenPrimary()) {
		return notDue
	}
	if j.spec.Deferrable && !task.Routine && !task.Requested {
		return notDue
	}

	cause := j.cause(task.Evidence)
	if cause != notDue {
		j.running = true
		j.outdated = false
		j.startedAt = j.now()
	}
	return cause
}

// cause needs mu.
func (j *backgroundJob) cause(evidence ha.Evidence) runCause {
	if j.outdated || (j.unsettled > 0 && j.now() >= j.resumeAt) {
		return anyway
	}

	cause := notDue
	for _, need := range j.spec.Needs {
		switch {
		case !j.isDue(need, evidence, j.startedAt):
		case need.Subject == ha.Roles && j.unsettled == 0:
			cause = rolesOnly
		default:
			return anyway
		}
	}
	return cause
}

// reconcile calls the reconciler, if that is still necessary.
func (j *backgroundJob) reconcile(ctx context.Context, task node.Task, cause runCause) error {
	if slices.ContainsFunc(j.spec.Needs, func(n ha.Need) bool { return n.Subject == ha.Roles }) {
		version, err := j.roles.get(ctx) // if PostgreSQL does not answer, the reconciler finds that out for itself
		if err == nil && cause == rolesOnly && version == j.rolesSeen {
			return nil
		}
		j.rolesSeen = version
	}
	return j.reconciler.Reconcile(ctx, task)
}

func (j *backgroundJob) release() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running = false
}

// run supervises one call of the reconciler. A call that ignores its deadline is reported as failed, but the job
// stays claimed until it returns, so that calls never overlap.
func (j *backgroundJob) run(ctx context.Context, task node.Task, cause runCause) {
	defer j.release()
	callCtx, cancel := context.WithTimeout(ctx, j.spec.Timeout)
	defer cancel()

	result := make(chan error, 1)
	go func() {
		defer cancel()
		result <- service.Recovering(j.log, j.spec.Name, func() error { return j.reconcile(callCtx, task, cause) })
	}()

	<-callCtx.Done()
	select {
	case err := <-result:
		j.recordResult(ctx, err)
	case <-time.After(cancelGracePeriod):
		j.recordResult(ctx, fmt.Errorf("still running after its timeout of %s", j.spec.Timeout))
		select {
		case <-result:
		case <-ctx.Done():
		}
	}
}

// recordResult schedules the next run and reports a change of status. Results after shutdown are ignored.
func (j *backgroundJob) recordResult(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}

	j.mu.Lock()
	if errors.Is(err, ErrUnsettled) {
		j.unsettled++
		j.resumeAt = j.now() + backoff.Delay(j.unsettled, j.spec.Interval, auditInterval)
		err = nil
	} else {
		j.unsettled = 0
	}

	j.outdated = j.outdated || err != nil
	wasFailing := j.failures > 0
	delay := j.spec.Interval
	j.failures++
	if err == nil {
		j.failures = 0
	} else {
		delay = max(delay, backoff.Delay(j.failures, max(delay, minBackoff), maxBackoff))
	}
	j.nextRun = j.now() + delay
	failures := j.failures
	j.mu.Unlock()

	if err != nil {
		j.log.Warn("reconciler failed; will retry", "reconciler", j.spec.Name, "failures", failures, "error", err)
	}
	switch {
	case err != nil && !wasFailing:
		j.eventf(model.SeverityWarning, model.EventReconcilerFailed, "%s failed on %s: %v", j.spec.Name, j.self.Name, err)
	case err == nil && wasFailing:
		j.eventf(model.SeverityInfo, model.EventReconcilerRecovered, "%s has recovered on %s", j.spec.Name, j.self.Name)
	}
}
