package instance

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
)

const (
	minBackoff = time.Second
	maxBackoff = time.Minute
	// cancelGracePeriod is how long a background reconciler may take to return once its context is done.
	cancelGracePeriod = time.Second
)

// BackgroundReconciler describes a Reconciler that runs in its own goroutine, so that it cannot delay other
// reconcilers or a failover. It is started only while PostgreSQL accepts connections, in any role.
//
// After an error, a panic or a timeout, the delay before the next run doubles, up to a minute or Interval, whichever
// is longer. Changes of status are recorded as the events reconciler.failed and reconciler.recovered.
type BackgroundReconciler struct {
	Name     string        // shown in logs and events
	Interval time.Duration // minimum time from the end of one run to the start of the next
	Timeout  time.Duration // deadline of one run; must be positive
	// New returns the reconciler of one instance. It must not block.
	New func(self model.Instance, pg *control.Handle) Reconciler
}

// backgroundReconcilers returns the built-in background reconcilers, followed by those of features.
func backgroundReconcilers(deps Deps, c *components) []BackgroundReconciler {
	builtIn := func(name string, interval, timeout time.Duration, r Reconciler) BackgroundReconciler {
		return BackgroundReconciler{name, interval, timeout, func(model.Instance, *control.Handle) Reconciler { return r }}
	}
	credentials := &credentialKeeper{env: c.env, secrets: c.secrets, changeIndex: deps.Changed}
	return append([]BackgroundReconciler{
		builtIn("acknowledged-wal", 0, time.Minute, recordAcknowledged(c.state)),
		builtIn("diverged-wal", 10*time.Second, time.Minute, c.diverged),
		builtIn("source", time.Second, sourceTimeout, c.observer.source),
		builtIn("parameter-rollback", 0, 10*time.Second, rollbackReconciler(deps, c)),
		builtIn("credentials", 500*time.Millisecond, time.Minute, credentials),
		builtIn("ldap-password", time.Second, 10*time.Second, c.secrets.ldap),
		builtIn("logical-slots", time.Second, time.Minute, c.logical),
		builtIn("permanent-slots", time.Second, time.Minute, &permanentSlots{env: c.env, reverted: deps.Reverted}),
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
		r.jobs = append(r.jobs, &backgroundJob{env: e, spec: spec, reconciler: spec.New(e.self, e.pg.Handle)})
	}
	return r
}

// startDue starts every reconciler that is due and not running. It does not block.
func (r *backgroundRunner) startDue(task node.Task) {
	for _, job := range r.jobs {
		if r.ctx.Err() == nil && job.claim() {
			r.wg.Go(func() { job.run(r.ctx, task) })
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
}

// claim marks the job as running if it is due, and reports whether it did.
func (j *backgroundJob) claim() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.running || j.now() < j.nextRun {
		return false
	}
	j.running = true
	return true
}

func (j *backgroundJob) release() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running = false
}

// run supervises one call of the reconciler. A call that ignores its deadline is reported as failed, but the job
// stays claimed until it returns, so that calls never overlap.
func (j *backgroundJob) run(ctx context.Context, task node.Task) {
	defer j.release()
	callCtx, cancel := context.WithTimeout(ctx, j.spec.Timeout)
	defer cancel()

	result := make(chan error, 1)
	go func() {
		defer cancel()
		result <- service.Recovering(j.log, j.spec.Name, func() error { return j.reconciler.Reconcile(callCtx, task) })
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
