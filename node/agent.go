package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
)

const (
	stepRetryDelay    = time.Second // before a failed step is retried
	exitWatchInterval = time.Second // between attempts to watch a postmaster
)

// ErrUnassigned is the form of ErrSuperseded with which a step ends if its incarnation has left this host.
var ErrUnassigned = fmt.Errorf("%w: the incarnation is no longer assigned", ErrSuperseded)

// agent runs the observe, act and report loop for one incarnation of a local instance. All its timestamps are
// readings of Config.Clock.
//
// The simulator mirrors the agent in node/ha/sim/agent.go; change both together.
type agent struct {
	node        *Node
	self        model.Instance
	manager     InstanceManager
	log         *slog.Logger
	wake        chan struct{}
	wakeFence   chan struct{} // see fenceWithoutDisk
	stop        context.CancelCauseFunc
	done        chan struct{}
	ctx         context.Context // canceled when the agent stops
	background  sync.WaitGroup
	liveness    liveness
	reconciling chan struct{}   // semaphore, held while Reconcile runs
	phase       time.Duration   // see untilOwn
	encoder     reportEncoder   // owned by Node.sendHeartbeat
	requests    chan chan error // holds a request for an immediate Reconcile, which receives the result

	clusterChanged atomic.Bool // in the store, since the pace was last decided

	// Owned by the loop goroutine.
	op              *operation
	resting         bool                // the last iteration found the instance idle, with no step to run
	waiting         bool                // the last iteration neither found a step running nor had one to run
	leased          bool                // the instance is a primary that needs a lease
	queued          queuedStep          // the waiting or running step, if it is heavy
	launchedAt      time.Duration       // time at which a step last started PostgreSQL
	failedAt        time.Duration       // time of the last step failure; 0 after a success
	lastError       string              // message of that failure
	lastReasons     []model.ErrorReason // of that failure
	failedAfter     time.Duration       // how long that step had run
	failures        failureStreak
	lossReported    bool         // the loss of the incarnation was recorded as an event
	reconciled      reconcileKey // inputs of the last reconciliation
	reconciledAt    time.Duration
	storeIndex      uint64
	storeChangedAt  time.Duration // when storeIndex was first seen
	reinitCause     error         // non-nil once the instance must be reinitialized
	replies         ha.ReplyTracker
	lag             ha.LagTracker
	replyAge        time.Duration // upper bound on the time since enough standbys replied
	upstreamCache   ha.SourceCache
	cascade         ha.CascadeTracker
	cascadeBypassed bool // following the primary because the replicateFrom upstream is unusable
	inconsistent    bool // rewound but not yet consistent; the primary may remove required WAL
	fetch           upstreamFetch
	comparedIn      model.Epoch // see ha.InstanceView.ComparedIn
	paceTracker     ha.PaceTracker
	changePending   bool // the cluster has changed in the store since the last reconciliation began

	// The agent's part of the budget, also owned by the loop goroutine. The turns may be nil.
	poller        budget.Poller
	failoverTurn  *budget.Turn
	reconcileTurn *budget.Turn // until the reconciliation begins
	startTurn     *budget.Turn
	startTurnUsed bool

	mu          sync.Mutex // guards the fields below
	report      ha.Report
	observed    Observation
	pace        ha.Pace
	resumed     chan struct{} // closed when the pace is no longer ha.Stopped; nil while it is not
	postponed   time.Duration // how much later than wanted the budget allows the next observation
	publishedAt time.Duration // of report
	published   chan struct{} // closed with the next report; nil unless somebody waits for that
	refresh     chan struct{} // see serveRefresh; nil unless a request waits for the next observation
	port        portState
	announcedAt time.Duration // when the report last triggered an immediate heartbeat
	healthyAt   time.Duration // last successful health check
	starvedFor  time.Duration // see ha.Report.StarvedFor
	checkedAt   time.Duration // end of the last health check; 0 while one is running
	ackedAt     time.Duration // when enough standbys last replied for commits to complete
	progressAt  time.Duration // when the instance last made progress
	diskFull    bool          // the last health check returned ErrDiskFull
	frozen      bool          // the last health check returned ErrFrozen
	probe       *ha.Probe
	probedAt    time.Duration
	failsafe    failsafeState

	diskFault    model.DiskFault // found by the last health check
	ranAsPrimary bool            // when PostgreSQL last answered, unless it has exited since
}

// manageAgents runs one agent for each incarnation assigned to this host.
func (n *Node) manageAgents(ctx context.Context) {
	defer n.stopAgents()
	n.awaitStore(ctx)

	for first := true; ctx.Err() == nil; first = false {
		state := n.Store.State()
		wanted := map[string]model.Instance{}
		for i := range state.InstancesOf(n.Host) {
			wanted[i.Name] = i
		}

		for _, a := range n.stopUnassignedAgents(wanted, ErrUnassigned) {
			n.roles.remove(a.self.Name)
		}
		for _, name := range slices.Sorted(maps.Keys(wanted)) { // all hosts begin with the same clusters
			n.ensureAgent(ctx, wanted[name], state)
			if first {
				n.newJobsFrom.Store(int64(n.Clock() + jobResumeTime))
			}
		}

		waitCtx, cancel := context.WithTimeout(ctx, n.untilNext(time.Second))
		if n.Store.Wait(waitCtx, "", state.Index()) == nil { // after a timeout, just poll again
			n.stateChanged.Store(true)
			notify(n.wakeController)
		}
		cancel()
	}
}

// awaitStore waits until the local state includes everything committed before this daemon started. Acting on
// older state could start a deposed primary as a primary.
func (n *Node) awaitStore(ctx context.Context) {
	for ctx.Err() == nil {
		timeoutCtx, cancel := context.WithTimeout(ctx, time.Second)
		err := n.Store.Linearize(timeoutCtx)
		cancel()
		if err == nil {
			return
		}
		n.Log.Debug("waiting for the store to catch up", "error", err)
		sleep(ctx, 50*time.Millisecond, nil)
	}
}

// stopUnassignedAgents stops the agents whose incarnation is not in wanted, and returns them after they have exited.
func (n *Node) stopUnassignedAgents(wanted map[string]model.Instance, cause error) []*agent {
	n.mu.Lock()
	var removed []*agent
	for name, a := range n.agents {
		if i, ok := wanted[name]; !ok || i.Incarnation != a.self.Incarnation {
			removed = append(removed, a)
			delete(n.agents, name)
		} else if i.Cluster != a.self.Cluster { // after a cutover, the lease under that name belongs to other data
			removed = append(removed, a)
			delete(n.agents, name)
			delete(n.leases, a.self.Cluster)
		}
	}
	n.mu.Unlock()

	for _, a := range removed {
		a.stop(cause)
		<-a.done
	}
	return removed
}

// ensureAgent starts an agent for i unless one is running. It must not be called concurrently. Opening the
// instance may have to stop a previous incarnation, so mu is released meanwhile to keep heartbeats going.
func (n *Node) ensureAgent(ctx context.Context, i model.Instance, state State) {
	n.mu.Lock()
	exists := n.agents[i.Name] != nil
	n.mu.Unlock()
	cluster, hasSpec := state.Cluster(i.Cluster)
	if exists || !hasSpec {
		return
	}

	log := n.Log.With("instance", i.Name, "incarnation", i.Incarnation)
	manager, err := n.openInstance(i, cluster)
	n.noteOpening(i, err)
	if IsPending(err) {
		log.Debug("cannot open the instance yet", "reason", err)
		return
	}
	if err != nil {
		log.Error("failed to open instance", "error", err)
		return
	}

	running, stop := context.WithCancelCause(ctx)
	a := &agent{
		node:        n,
		self:        i,
		manager:     manager,
		log:         log,
		wake:        make(chan struct{}, 1),
		wakeFence:   make(chan struct{}, 1),
		stop:        stop,
		done:        make(chan struct{}),
		ctx:         running,
		reconciling: make(chan struct{}, 1),
		requests:    make(chan chan error, 1),
		phase:       rand.N(ha.StoppedInterval).Truncate(ha.HeartbeatInterval),
		healthyAt:   n.Clock(),
		failsafe:    newFailsafeState(n.Clock()),
	}

	n.mu.Lock()
	n.agents[i.Name] = a
	n.mu.Unlock()
	go a.run(running)
}

// An openFailure is why an instance has no agent.
type openFailure struct {
	revision uint64 // of the instance at the last attempt
	err      error
}

func (n *Node) noteOpening(i model.Instance, err error) {
	if err == nil {
		n.openFailures.Delete(i.Name)
		return
	}
	n.openFailures.Store(i.Name, openFailure{revision: i.Revision, err: err})
}

// OpenError returns why a local instance could not be opened at its revision, or nil. Any later agent acts on that
// revision or a newer one.
func (n *Node) OpenError(i model.Instance) error {
	stored, _ := n.openFailures.Load(i.Name)
	if failure, _ := stored.(openFailure); failure.revision == i.Revision {
		return failure.err
	}
	return nil
}

func (n *Node) stopAgents() {
	n.stopUnassignedAgents(nil, context.Canceled)
}

// run is the agent's main loop. It returns after all goroutines it started have exited.
func (a *agent) run(ctx context.Context) {
	defer close(a.done)
	var wg sync.WaitGroup
	wg.Go(func() { a.watchStore(ctx) })
	wg.Go(func() { a.watchPostmaster(ctx) })
	wg.Go(func() { a.runHealthChecks(ctx) })
	wg.Go(func() { a.runFailsafe(ctx) })
	wg.Go(func() { a.fenceWithoutDisk(ctx) })

	for {
		a.liveness.checkIn()
		refresh := a.takeRefresh()
		delay := a.spacePoll(a.iterate(ctx))
		a.node.announceRefresh(refresh)
		if !a.awaitIteration(ctx, delay) {
			break
		}
	}

	a.leaveBudget()
	a.cancelOperation(context.Cause(ctx))
	a.dequeueStep()
	wg.Wait()
	a.background.Wait()
	if err := a.manager.Close(); err != nil {
		a.log.Warn("failed to close PostgreSQL connections", "error", err)
	}
}

// watchStore wakes the loop when the cluster changes in the store.
func (a *agent) watchStore(ctx context.Context) {
	index := a.node.Store.State().Index()
	for ctx.Err() == nil {
		if a.node.Store.Wait(ctx, a.self.Cluster, index) == nil {
			index = a.node.Store.State().Index()
			a.clusterChanged.Store(true)
			notify(a.wake)
			notify(a.wakeFence)
		}
	}
}

// watchPostmaster wakes the loop when the postmaster exits for any reason.
func (a *agent) watchPostmaster(ctx context.Context) {
	for ctx.Err() == nil {
		if a.manager.AwaitExit(ctx) {
			notify(a.wake)
		}
		a.waitWhileStopped(ctx)
		sleep(ctx, a.node.untilNext(exitWatchInterval), nil)
	}
}

// iterate observes the instance, publishes its report and starts the next step. It returns the delay until
// the next iteration.
func (a *agent) iterate(ctx context.Context) time.Duration {
	state := a.node.Store.State()
	leadership, hasLeadership := state.Leadership(a.self.Cluster)
	cluster, hasSpec := state.Cluster(a.self.Cluster)
	if !hasLeadership || !hasSpec {
		return ha.HeartbeatInterval
	}
	// The agent is about to be stopped. Until then, it must not follow the primary of the other data, or rewind to it.
	if cluster.WasReplaced(a.self.Incarnation) || !cluster.HasOrdinal(a.self.Ordinal) {
		return ha.HeartbeatInterval
	}

	a.cancelOutdated(leadership)
	stepEnded := a.finishOperation()
	hadStep := a.op != nil // it may end after the observation
	observed := a.observe(ctx, leadership)
	view, hosts := a.view(state, leadership, observed)
	a.collectOperation(&view)
	if observed.State == ha.Running && a.failures.action == ha.Start {
		a.lastError = ""
		a.recordSuccess(ha.Start)
	}
	a.noteFailover(&view)

	steps := act(view, &cluster)
	queued := cmp.Or(a.queueStep(view, observed, steps), a.queueStart(&view, steps))
	a.updatePace(&view, &observed, hadStep || stepEnded || len(steps) > 0)
	if stepEnded {
		a.poller.NoteNews(a.node.Clock())
	}
	a.publish(view, observed, queued)

	task := Task{
		View:        view,
		Cluster:     cluster,
		Hosts:       hosts,
		LeaseExpiry: a.node.leaseExpiry(a.self.Cluster, leadership.Epoch),
		Evidence:    ha.Evidence{Unchanged: observed.Unchanged, Idle: observed.Idle},
		Notify:      func() { notify(a.wake) },
	}
	if len(steps) == 0 || queued != "" {
		a.cancelSuperseded(nil)
		a.maybeReconcile(task)
		a.waiting = !hadStep
		a.resting = !hadStep && (a.pace == ha.Calm || a.atRest(view))
		if stepEnded && awaitsEndOfWAL(&view.Postgres) {
			notify(a.wake)
		}
		return a.pollInterval(view)
	}

	a.cancelSuperseded(steps)
	if a.failedAt != 0 && a.node.Clock()-a.failedAt < stepRetryDelay {
		return slowPoll
	}

	// Slots are reconciled even while a sync rule is being confirmed: a standby may need its slot to
	// acknowledge.
	if len(steps) > 1 && steps[0].Action == ha.ReconcileSlots {
		task.Step = steps[0]
		a.liveness.suspend()
		if err := a.manager.Do(ctx, task); err != nil {
			a.handleStepError(task, 0, err)
		} else {
			a.recordSuccess(task.Action)
		}
		steps = steps[1:]
	}

	if a.op == nil && (steps[0].Action.JobName() == "" || a.queued.ticket != nil) {
		task.Step = steps[0]
		a.startOperation(ctx, task)
	}
	a.maybeReconcile(task)
	return a.pollInterval(view)
}

// atRest reports whether the instance is idle. A standby stays so while the store is unreachable: if that is due to an
// overload, querying all instances would prolong it.
func (a *agent) atRest(v ha.InstanceView) bool {
	if !v.Postgres.Primary {
		v.StoreAge = 0
	}
	return a.pollInterval(v) >= ha.IdlePollInterval
}

// observe returns the state of the instance. It spares an open primary the query only while nothing depends on the
// replies of standbys, which leave no other trace. The first observation after a step is always a query.
func (a *agent) observe(ctx context.Context, l model.Leadership) Observation {
	a.leased = l.UsesLease() && (l.Primary == a.self.Incarnation || l.Rule.Primary == a.self.Incarnation)
	timeout := ha.CheckInterval
	if !a.leased {
		timeout = a.node.Budget.Stretch(timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	observe := a.manager.Observe
	mayBeCutOff := a.observed.Primary && a.node.storeAge() > ha.MaxStoreAge // only this goroutine writes a.observed
	waiting := a.waiting && mayAwaitChange(&l, a.observed.Primary)
	switch {
	case a.resting && l.Phase.Stable() && l.NextRule == nil && !mayBeCutOff,
		a.resting && waiting && l.Phase == model.Recruiting: // a standby that was streaming can only be told to detach
		observe = a.manager.ObserveIdle
	case waiting:
		observe = a.manager.ObserveWaiting
	}

	observed := observe(ctx)
	limitTimeline(&observed.Local, &l)
	a.resting = false
	a.waiting = false

	a.mu.Lock()
	defer a.mu.Unlock()
	observed.DiskFull = a.diskFull
	observed.Frozen = a.frozen
	return observed
}

// view builds the input of ha.Act. It also returns the hosts of the cluster's instances, by name.
func (a *agent) view(state State, l model.Leadership, observed Observation) (ha.InstanceView, map[string]model.Host) {
	v := ha.InstanceView{
		Self:           a.self,
		Leadership:     l,
		Local:          observed.Local,
		Postgres:       observed.PostgresStatus,
		StoreAge:       a.node.storeAge(),
		LeaseRemaining: a.node.leaseRemaining(a.self.Cluster, l.Epoch),
		LeaseAcquired:  a.node.heldLease(a.self.Cluster, l),
	}

	hosts := map[string]model.Host{}
	for i := range state.Instances(a.self.Cluster) {
		v.Members = append(v.Members, i)
		if i.Incarnation == a.self.Incarnation {
			v.Self = i // an agent that is about to be stopped must not report as the incarnation replacing it
		}
		if host, ok := state.Host(i.Host); ok {
			hosts[i.Host] = host
		}
	}

	if a.op != nil && !a.op.task.Preemptible() {
		v.Postgres.Busy = string(a.op.task.Action)
	}
	if v.IsBeingCompared() {
		a.comparedIn = l.Epoch
	}
	v.ComparedIn = a.comparedIn
	v.UnackedFor, a.replyAge = a.replies.Update(&v, &observed, a.node.Clock())
	a.inconsistent = observed.RewoundEnd > 0

	a.fetchUpstream(&v, hosts)
	cluster, _ := state.Cluster(a.self.Cluster)
	a.applyTags(&v, cluster.Spec.Tags, hosts, a.node.Clock())
	return v, hosts
}
