package node

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

const (
	observeTimeout    = time.Second
	stepRetryDelay    = time.Second     // a failed step is tried again
	reconcileInterval = 2 * time.Second // between two rounds of upkeep while nothing changes
	exitWatchInterval = time.Second     // the end of the next postmaster
	// reconcileDelayAfterOpen is what the upkeep of a leader that has just opened leaves to its clients: it begins with a checkpoint,
	// and their first commits would wait for the same disk.
	reconcileDelayAfterOpen = 250 * time.Millisecond
)

// agent looks after one life of one instance of this host.
type agent struct {
	node        *Node
	self        model.Instance
	manager     LocalServer
	log         *slog.Logger
	wake        chan struct{}
	stop        context.CancelFunc
	done        chan struct{}
	ctx         context.Context // of everything the agent does; ends with it
	background  sync.WaitGroup
	liveness    liveness
	reconciling chan struct{} // holds a token while the upkeep runs

	// of the loop alone
	op              *operation
	failedAt        time.Duration // on the node's clock: when a step failed last
	lastError       string        // what it said
	failures        failureStreak
	lossReported    bool          // that its life is lost
	reconciled      reconcileKey  // what the last upkeep was about
	reconciledAt    time.Duration // on the node's clock
	reinitCause     error         // after it only a fresh copy helps
	replies         ha.Answers
	replyAge        time.Duration // since its members last answered, at most
	source          ha.Sourcing
	cascade         ha.Cascade
	cascadeBypassed bool // it follows the leader, since whom it is to follow does not
	inconsistent    bool // it was rewound and is not consistent yet: the leader may let go of what it needs
	fetch           sourceFetch

	mu          sync.Mutex // guards what others read
	report      ha.Report
	observed    Observed
	announcedAt time.Duration // when the report was last sent as news
	healthyAt   time.Duration // on the node's clock: when the server last proved its health
	ackedAt     time.Duration // on the node's clock: when its members had last answered so that commits could return
	progressAt  time.Duration // on the node's clock: when progress of its was seen last
	diskFull    bool          // its disk had no room at the last proof
	frozen      bool          // its postmaster was stopped by a signal then
	probe       *ha.Probe
	probedAt    time.Duration
	failsafe    failsafeState
}

// manageAgents keeps one agent for each life that is assigned to this host.
func (n *Node) manageAgents(ctx context.Context) {
	defer n.stopAgents()
	n.awaitStore(ctx)
	for ctx.Err() == nil {
		state := n.Store.State()
		wanted := map[string]model.Instance{}
		for i := range state.InstancesOf(n.Host) {
			wanted[i.Name] = i
		}
		n.stopUnassignedAgents(wanted)
		for _, i := range wanted {
			n.ensureAgent(ctx, i, state)
		}
		waitCtx, cancel := context.WithTimeout(ctx, time.Second)
		if n.Store.Wait(waitCtx, "", state.Index()) == nil { // a time-out only means another look
			n.stateChanged.Store(true)
			notify(n.wakeController)
		}
		cancel()
	}
}

// awaitStore waits until the local copy of the state has everything that was committed before this
// daemon started: on an older one a former leader would be started as the leader that it was.
func (n *Node) awaitStore(ctx context.Context) {
	for ctx.Err() == nil {
		timeoutCtx, cancel := context.WithTimeout(ctx, time.Second)
		err := n.Store.Linearize(timeoutCtx)
		cancel()
		if err == nil {
			return
		}
		n.Log.Debug("waits for the store", "error", err)
		sleep(ctx, 50*time.Millisecond, nil)
	}
}

// stopUnassignedAgents ends agents whose instance, or whose life of it, is no longer assigned here.
func (n *Node) stopUnassignedAgents(wanted map[string]model.Instance) {
	n.mu.Lock()
	var removed []*agent
	for name, a := range n.agents {
		if i, ok := wanted[name]; !ok || i.Incarnation != a.self.Incarnation {
			removed = append(removed, a)
			delete(n.agents, name)
		}
	}
	n.mu.Unlock()
	for _, a := range removed {
		a.stop()
		<-a.done
	}
}

// ensureAgent is called by one goroutine only. A former life may have to be stopped first, which takes its
// time; the host's heartbeats go on meanwhile.
func (n *Node) ensureAgent(ctx context.Context, i model.Instance, state State) {
	n.mu.Lock()
	exists := n.agents[i.Name] != nil
	n.mu.Unlock()
	cluster, hasSpec := state.Cluster(i.Cluster)
	if exists || !hasSpec {
		return
	}
	log := n.Log.With("instance", i.Name, "life", i.Incarnation)
	manager, err := n.NewServer(i, cluster)
	if err != nil {
		log.Error("cannot look after the instance", "error", err)
		return
	}
	running, stop := context.WithCancel(ctx)
	a := &agent{
		node: n, self: i, manager: manager, log: log, wake: make(chan struct{}, 1), stop: stop, done: make(chan struct{}),
		ctx: running, reconciling: make(chan struct{}, 1), healthyAt: n.Clock(), failsafe: failsafeState{approvedAt: n.assumedApprovalTime()},
	}
	n.mu.Lock()
	n.agents[i.Name] = a
	n.mu.Unlock()
	go a.run(running)
}

func (n *Node) stopAgents() {
	n.stopUnassignedAgents(nil)
}

// run is the agent's loop; what it starts ends before it does.
func (a *agent) run(ctx context.Context) {
	defer close(a.done)
	var wg sync.WaitGroup
	wg.Go(func() { a.watchStore(ctx) })
	wg.Go(func() { a.watchPostmaster(ctx) })
	wg.Go(func() { a.runHealthChecks(ctx) })
	wg.Go(func() { a.runFailsafe(ctx) })
	for {
		a.liveness.checkIn(observeLimit)
		delay := a.iterate(ctx)
		a.liveness.checkIn(idleLimit)
		if delay >= ha.Tick {
			delay = a.node.untilNext(delay)
		}
		if !sleep(ctx, delay, a.wake) {
			break
		}
	}
	a.cancelOperation()
	wg.Wait()
	a.background.Wait()
	if err := a.manager.Close(); err != nil {
		a.log.Warn("closing the agent's sessions", "error", err)
	}
}

// watchStore wakes the loop when something about the cluster changed.
func (a *agent) watchStore(ctx context.Context) {
	index := a.node.Store.State().Index()
	for ctx.Err() == nil {
		if a.node.Store.Wait(ctx, a.self.Cluster, index) == nil {
			index = a.node.Store.State().Index()
			notify(a.wake)
		}
	}
}

// watchPostmaster wakes the loop at the end of a postmaster, whoever ended it.
func (a *agent) watchPostmaster(ctx context.Context) {
	for ctx.Err() == nil {
		if a.manager.AwaitEnd(ctx) {
			notify(a.wake)
		}
		sleep(ctx, a.node.untilNext(exitWatchInterval), nil)
	}
}

// iterate is one round: observe, decide, act, report. It says when to look again.
func (a *agent) iterate(ctx context.Context) time.Duration {
	state := a.node.Store.State()
	leadership, hasLeadership := state.Leadership(a.self.Cluster)
	cluster, hasSpec := state.Cluster(a.self.Cluster)
	if !hasLeadership || !hasSpec {
		return ha.Heartbeat
	}
	a.cancelOutdated(leadership)
	observeCtx, cancel := context.WithTimeout(ctx, observeTimeout)
	seen := a.manager.Observe(observeCtx)
	cancel()
	a.mu.Lock()
	seen.DiskFull, seen.Frozen = a.diskFull, a.frozen
	a.mu.Unlock()
	view, hosts := a.view(state, leadership, seen)
	a.collectOperation(&view)
	if seen.State == ha.Running && a.failures.action == ha.Start {
		a.lastError = ""
		a.recordSuccess(ha.Start)
	}
	steps := ha.Act(view)
	a.publish(view, seen)
	task := Task{
		View: view, Cluster: cluster, Hosts: hosts, Until: a.node.leaseExpiry(a.self.Cluster, leadership.Epoch),
		Tell: func() { notify(a.wake) },
	}
	if len(steps) == 0 {
		a.cancelSuperseded(nil)
		a.maybeReconcile(task)
		return a.pollInterval(view)
	}
	a.cancelSuperseded(steps)
	if a.failedAt != 0 && a.node.Clock()-a.failedAt < stepRetryDelay {
		return slowPoll
	}
	if len(steps) > 1 && steps[0].Do == ha.MakeSlots { // also while a rule is being confirmed: a member may need its slot for that
		task.Step = steps[0]
		a.liveness.checkIn(0)
		if err := a.manager.Do(ctx, task); err != nil {
			a.handleStepError(task, err)
		} else {
			a.recordSuccess(task.Do)
		}
		steps = steps[1:]
	}
	if a.op == nil {
		task.Step = steps[0]
		a.startOperation(ctx, task)
	}
	a.maybeReconcile(task)
	return a.pollInterval(view)
}

// view gathers what Act decides on.
func (a *agent) view(state State, l model.Leadership, seen Observed) (ha.InstanceView, map[string]model.Host) {
	v := ha.InstanceView{
		Self: a.self, Leadership: l, Local: seen.Local, Server: seen.Server,
		StoreAge: a.node.storeAge(), Lease: a.node.leaseRemaining(a.self.Cluster, l.Epoch),
		Held: a.node.heldLease(a.self.Cluster, l),
	}
	hosts := map[string]model.Host{}
	for i := range state.Instances(a.self.Cluster) {
		v.Members = append(v.Members, i)
		if i.Incarnation == a.self.Incarnation {
			v.Self = i // else this agent is about to be retired, and what it sees is not the new life's
		}
		if host, ok := state.Host(i.Host); ok {
			hosts[i.Host] = host
		}
	}
	if a.op != nil && !a.op.task.Yields() {
		v.Server.Busy = string(a.op.task.Do)
	}
	v.Unacked, a.replyAge = a.replies.Missing(&v, seen.Senders, a.node.Clock())
	a.inconsistent = seen.Ends > 0
	a.fetchSource(&v, hosts)
	cluster, _ := state.Cluster(a.self.Cluster)
	a.applyTags(&v, cluster.Spec.Tags, hosts, a.node.Clock())
	return v, hosts
}

// startOperation starts a step beside the loop.
func (a *agent) startOperation(ctx context.Context, task Task) {
	running, cancel := context.WithCancel(ctx)
	op := &operation{task: task, cancel: cancel, done: make(chan error, 1), startedAt: a.node.Clock()}
	a.op = op
	a.rejectEpochsBefore(task.View.Leadership.Epoch)
	a.log.Info("step", "do", task.Do, "why", task.Why, "epoch", task.View.Leadership.Epoch)
	go func() {
		op.done <- a.manager.Do(running, task)
		notify(a.wake)
	}()
}

// collectOperation takes the result of a finished operation.
func (a *agent) collectOperation(v *ha.InstanceView) {
	if a.op == nil {
		return
	}
	select {
	case err := <-a.op.done:
		a.op.cancel()
		task := a.op.task
		a.log.Info("step ended", "do", task.Do, "took", a.node.Clock()-a.op.startedAt)
		a.op = nil
		v.Server.Busy = "looking again" // this view was observed before the step ended
		notify(a.wake)
		if err != nil {
			a.handleStepError(task, err)
			return
		}
		a.failedAt = 0
		if task.Do != ha.Start { // that counts when its server was seen to run
			a.lastError = ""
			a.recordSuccess(task.Do)
		}
	default:
	}
}

func (a *agent) handleStepError(task Task, err error) {
	a.failedAt, a.lastError = a.node.Clock(), err.Error()
	if _, ok := errors.AsType[CopyNeeded](err); ok {
		a.reinitCause = err
	}
	a.log.Warn("step failed", "do", task.Do, "error", err)
	a.recordFailure(task.Do, err)
}

// reconcileKey is what the upkeep depends on; when it changes it does not wait for its turn.
type reconcileKey struct {
	revision uint64
	epoch    model.Epoch
	open     bool
}

func reconcileKeyOf(task Task) reconcileKey {
	return reconcileKey{task.Cluster.Revision, task.View.Leadership.Epoch, task.View.Server.Open}
}

// maybeReconcile does the upkeep that is not about leadership beside the loop, one at a time, while there is
// nothing else to do. It does not wait for a rule that is being confirmed for long: members whom that takes may have to
// be rewound, and they wait for the leader's checkpoint.
func (a *agent) maybeReconcile(task Task) {
	now, key := a.node.Clock(), reconcileKeyOf(task)
	if task.View.Leadership.Phase != model.Steady && key != a.reconciled { // an election needs the processors, and mostly ends sooner
		a.reconciled, a.reconciledAt = key, now
	}
	if key.open && key != a.reconciled && task.View.Server.Promoted != nil && key.revision == a.reconciled.revision {
		a.reconciled, a.reconciledAt = key, now-reconcileInterval+reconcileDelayAfterOpen
	}
	if a.op != nil && (!a.op.task.Yields() || now-a.op.startedAt < reconcileInterval) || task.View.Server.State != ha.Running || a.failedAt != 0 && now-a.failedAt < stepRetryDelay ||
		key == a.reconciled && now-a.reconciledAt < reconcileInterval {
		return
	}
	select {
	case a.reconciling <- struct{}{}:
	default:
		return
	}
	a.reconciled, a.reconciledAt = key, now
	a.background.Go(func() {
		defer func() { <-a.reconciling }()
		timeoutCtx, cancel := context.WithTimeout(a.ctx, time.Minute)
		defer cancel()
		if err := a.manager.Tend(timeoutCtx, task); err != nil && a.ctx.Err() == nil {
			a.log.Warn("upkeep failed", "error", err)
		}
	})
}

// serveSource tells a member about the data of the leader that it is to follow.
func (n *Node) serveSource(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	var req sourceRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
	}
	n.mu.Lock()
	a := n.agents[req.Instance]
	n.mu.Unlock()
	if a == nil {
		return nil, model.Errorf(model.CodeNotFound, "no instance %s here", req.Instance)
	}
	return a.describeSource(ctx, req)
}
