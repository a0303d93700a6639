package instance

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

// A Reconciler keeps one aspect of a running instance in line with its spec. It is called repeatedly, so it must be
// idempotent and cheap when nothing has changed. Calls to one Reconciler never overlap, but a failover step may run
// at the same time, so the role in the task can be out of date. The task must not be modified.
type Reconciler interface {
	Reconcile(ctx context.Context, task node.Task) error
}

// ReconcilerFunc adapts a function to the Reconciler interface.
type ReconcilerFunc func(ctx context.Context, task node.Task) error

// Reconcile calls f and returns its error.
func (f ReconcilerFunc) Reconcile(ctx context.Context, task node.Task) error { return f(ctx, task) }

// orderedReconcilers returns the reconcilers that replication and failover depend on. They run one after another,
// and the first error ends the pass. Anything else belongs in a BackgroundReconciler.
func orderedReconcilers(deps Deps, c *components) Reconciler {
	e := c.env
	state := c.state
	secrets := c.secrets
	errs := &errorReporter{env: e}
	pass := &reconcilePass{env: e, state: state}

	isStandby := func(t node.Task) bool { return !t.View.Postgres.Primary }
	isSteadyPrimary := func(t node.Task) bool {
		l := &t.View.Leadership
		return t.View.Postgres.Primary && l.Primary == e.self.Incarnation && l.Phase == model.Steady
	}

	next := sequence{
		&resourceReconciler{instance: e.self.Name, enabled: deps.Units, cluster: c.cluster, trial: c.trial, errs: errs},
		c.gate,
		c.access,
		ReconcilerFunc(func(context.Context, node.Task) error {
			if c.access.rotated {
				index := secrets.currentAt(c.access.password)
				pass.update(func(s *settingsStatus) { s.replicationPassword = index })
			}
			return nil
		}),
		c.repairs,
		ReconcilerFunc(c.senders.reportImpostor),
		ReconcilerFunc(pass.schedule),
		&checksumMonitor{env: e, apply: deps.Apply},
		&riskMonitor{env: e, pass: pass},
		&unsafeCommitMonitor{env: e, pass: pass, apply: deps.Apply},
		&settingsAuditor{
			env:      e,
			pass:     pass,
			state:    state,
			trial:    c.trial,
			config:   c.config,
			secrets:  secrets,
			activity: c.observer.activity,
		},
		&positionRecorder{env: e},
		ReconcilerFunc(c.senders.reserveForMembers),
		checkpointAfterPromotion(e.pg, state),
		when(isStandby,
			ReconcilerFunc(pass.markApplied),
			&restoreReconciler{state: state, config: c.config},
			&replayReconciler{env: e, state: state, activity: c.observer.activity}, // skips the rest while replay is blocked
			ReconcilerFunc(c.slots.checkUpstream),
			ReconcilerFunc(c.slots.advanceOnStandby),
		),
		when(isSteadyPrimary,
			ReconcilerFunc(requireOpen), // skips the rest while the primary is closed
			c.archiver,
			ReconcilerFunc(c.slots.advanceOnPrimary),
			&roleReconciler{
				env: e, pass: pass, state: state, secrets: secrets, errs: errs, changeIndex: deps.Changed, alter: e.pg.Alter,
			},
			ReconcilerFunc(pass.markApplied),
		),
	}
	return &specReconciler{
		config:     c.config,
		errs:       errs,
		pass:       pass,
		next:       next,
		inputIndex: deps.InputsChanged,
	}
}

// errSkipRemaining is returned by an ordered reconciler to end the pass without a failure.
var errSkipRemaining = errors.New("skip remaining reconcilers")

// sequence is a list of reconcilers that run in order.
type sequence []Reconciler

// Reconcile stops at the first error and returns it.
func (s sequence) Reconcile(ctx context.Context, task node.Task) error {
	for _, r := range s {
		if err := r.Reconcile(ctx, task); err != nil {
			return err
		}
	}
	return nil
}

// when returns a sequence that runs only for tasks that satisfy condition.
func when(condition func(node.Task) bool, reconcilers ...Reconciler) ReconcilerFunc {
	return func(ctx context.Context, task node.Task) error {
		if !condition(task) {
			return nil
		}
		return sequence(reconcilers).Reconcile(ctx, task)
	}
}

// specReconciler begins each pass by writing the configuration files.
type specReconciler struct {
	config     *configurator
	errs       *errorReporter
	pass       *reconcilePass
	next       Reconciler
	inputIndex func(cluster string) uint64

	storeIndex  uint64
	indexSeenAt time.Duration
	succeededAt time.Duration // of the last pass; 0 if it failed
}

const (
	// idlePassInterval is the time between passes while neither the instance nor its inputs in the store change.
	idlePassInterval = 30 * time.Second
	// routinePassInterval is that time for an instance in which only the WAL advances, and with it the slots.
	routinePassInterval = slotInterval
	// storeSettleTime lets the effects of a change to the store arrive, such as a new certificate.
	storeSettleTime = 10 * time.Second
)

// canSkip reports whether a pass would most likely find nothing to do.
func (r *specReconciler) canSkip(task *node.Task, now time.Duration) bool {
	if index := r.inputIndex(task.Cluster.Name); index != r.storeIndex {
		r.storeIndex = index
		r.indexSeenAt = now
	}
	if r.pass.outdated || now-r.indexSeenAt <= storeSettleTime || r.succeededAt == 0 {
		return false
	}

	need := ha.Need{Subject: ha.Untraced, Within: routinePassInterval}
	if task.Idle {
		need.Within = idlePassInterval
	}
	quiet := task.Idle || (task.Unchanged && isRoutine(task))
	return quiet && !r.pass.timetable.IsDue(need, task.Evidence, r.succeededAt, now)
}

// isRoutine reports whether neither an operator, an election nor replication waits for the pass.
func isRoutine(task *node.Task) bool {
	observed := &task.View.Postgres
	inService := observed.Open && (observed.Primary || observed.Receiver != "")
	return !task.Requested && task.View.Leadership.Phase.Stable() && inService
}

// Reconcile applies the spec and runs the other reconcilers. A rejected spec does not hold them up and is reported
// after they have succeeded.
func (r *specReconciler) Reconcile(ctx context.Context, task node.Task) error {
	now := r.pass.now()
	if r.canSkip(&task, now) {
		return nil
	}

	r.succeededAt = 0
	r.pass.generation = r.pass.state.snapshot().settings.generation
	rejected, err := r.config.apply(ctx)
	r.pass.update(func(s *settingsStatus) { s.recordWrite(task.Cluster.Revision, rejected, err) })
	if err != nil {
		r.errs.report(model.EventInstanceConfiguration, err)
		return err
	}

	r.pass.specLoaded = rejected == nil
	if err := r.next.Reconcile(ctx, task); err != nil && !errors.Is(err, errSkipRemaining) {
		return err
	}
	if rejected != nil {
		r.errs.report(model.EventInstanceConfiguration, rejected)
		return rejected
	}

	r.succeededAt = now
	return nil
}

// reconcilePass carries results from earlier to later reconcilers of one pass.
type reconcilePass struct {
	env
	state *stateStore

	generation uint64        // of the settingsStatus when the pass began
	specLoaded bool          // PostgreSQL has loaded the current spec, as far as this pass has checked
	outdated   bool          // the spec was not fully in effect when the pass began
	audit      bool          // this pass includes the more expensive checks
	auditedAt  time.Duration // time of the latest such pass
}

// schedule makes this pass an audit if the spec is not fully in effect or the next one is due.
func (p *reconcilePass) schedule(_ context.Context, task node.Task) error {
	settings := p.state.snapshot().settings
	// A restart can be pending for days, until the maintenance window opens.
	p.outdated = settings.appliedRevision != task.Cluster.Revision || settings.limitsRaised ||
		(len(settings.pendingRestart) > 0 && !settings.restartHeld && !task.Unchanged)

	p.audit = p.outdated || p.isDue(needCatalogs, task.Evidence, p.auditedAt)
	if p.audit {
		p.auditedAt = p.now()
	}
	return nil
}

// update changes the settingsStatus, unless PostgreSQL was stopped or started during the pass.
func (p *reconcilePass) update(change func(*settingsStatus)) {
	p.state.locked(func(st *protocolState) {
		if st.settings.generation == p.generation && st.runtime.Started {
			change(&st.settings)
		}
	})
}

// markApplied records that the task's spec is in effect, except for settings that need a restart.
func (p *reconcilePass) markApplied(_ context.Context, task node.Task) error {
	if p.specLoaded {
		p.update(func(s *settingsStatus) { s.appliedRevision = task.Cluster.Revision })
	}
	return nil
}

// checkpointAfterPromotion requests a checkpoint on a new primary, because pg_rewind cannot use it as a source until
// pg_control shows the new timeline.
func checkpointAfterPromotion(pg *control.Instance, state *stateStore) ReconcilerFunc {
	return func(ctx context.Context, task node.Task) error {
		observed := &task.View.Postgres
		if !observed.Primary || state.snapshot().controlData.Timeline == observed.Timeline {
			return nil
		}
		return pg.Checkpoint(ctx)
	}
}

// requireOpen ends the pass on a closed primary.
func requireOpen(_ context.Context, task node.Task) error {
	if task.View.Postgres.Open {
		return nil
	}
	return errSkipRemaining
}
