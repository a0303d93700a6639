package node

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
)

const (
	reconcileInterval = 2 * time.Second // between reconciliations while nothing changes
	// idleReconcileInterval replaces reconcileInterval while neither the instance nor the store changes.
	idleReconcileInterval = 10 * time.Second
	// reconcileDelayAfterOpen postpones the first reconciliation of a newly opened primary. It starts with a
	// checkpoint, which would compete for the disk with the first commits of reconnecting clients.
	reconcileDelayAfterOpen = 250 * time.Millisecond
)

// reconcileKey holds the inputs whose change triggers a reconciliation ahead of reconcileInterval.
type reconcileKey struct {
	revision uint64
	epoch    model.Epoch
	open     bool
}

func reconcileKeyOf(task Task) reconcileKey {
	return reconcileKey{task.Cluster.Revision, task.View.Leadership.Epoch, task.View.Postgres.Open}
}

// reconcileEvery returns the time between two reconciliations.
func (a *agent) reconcileEvery(task *Task, now time.Duration) time.Duration {
	if index := a.node.Store.State().Index(); index != a.storeIndex {
		a.storeIndex = index
		a.storeChangedAt = now
	}
	if task.Idle && task.View.Leadership.Phase.Stable() && now-a.storeChangedAt > idleReconcileInterval {
		return idleReconcileInterval
	}
	return reconcileInterval
}

// isReconcileDue reports whether Reconcile should run. It does not wait for a slow sync rule confirmation: the standbys
// needed for it may have to be rewound, which requires the checkpoint that Reconcile performs on the primary.
func (a *agent) isReconcileDue(task Task) bool {
	now := a.node.Clock()
	key := reconcileKeyOf(task)
	if task.View.Leadership.Phase != model.Steady && key != a.reconciled {
		// Wait one interval. An election needs the CPU and usually finishes sooner.
		a.reconciled = key
		a.reconciledAt = now
	}
	if key.open && key != a.reconciled && task.View.Postgres.Promoted != nil && key.revision == a.reconciled.revision {
		a.reconciled = key
		a.reconciledAt = now - reconcileInterval + reconcileDelayAfterOpen
	}

	busy := a.op != nil && (!a.op.task.Preemptible() || now-a.op.startedAt < reconcileInterval)
	backingOff := a.failedAt != 0 && now-a.failedAt < stepRetryDelay
	upToDate := key == a.reconciled && now-a.reconciledAt < a.reconcileEvery(&task, now) && len(a.requests) == 0
	return !busy && !backingOff && !upToDate && task.View.Postgres.State == ha.Running && len(a.reconciling) == 0
}

// maybeReconcile starts Reconcile in the background once it is due and has its turn.
func (a *agent) maybeReconcile(task Task) {
	if !a.isReconcileDue(task) {
		a.giveUpReconcileTurn()
		return
	}

	key := reconcileKeyOf(task)
	awaited := key != a.reconciled // a client may be waiting for the report that the spec is in effect
	work := budget.Routine
	if awaited || a.changePending || len(a.requests) > 0 {
		work = budget.Change
	}
	task.Routine = work == budget.Routine
	task.Turn = a.takeReconcileTurn(work)
	if task.Turn == nil {
		return
	}

	a.reconciling <- struct{}{}
	a.reconciled = key
	a.reconciledAt = a.node.Clock()
	a.changePending = false

	var result chan error
	select {
	case result = <-a.requests:
		task.Requested = true
		task.Evidence = ha.Evidence{}
	default:
	}

	a.background.Go(func() {
		defer func() { <-a.reconciling }()
		defer task.Turn.Done()
		timeoutCtx, cancel := context.WithTimeout(a.ctx, time.Minute)
		defer cancel()
		err := a.manager.Reconcile(timeoutCtx, task)
		if err != nil && a.ctx.Err() == nil {
			a.log.Warn("failed to reconcile instance", "error", err)
		}

		if result != nil {
			result <- err
		}
		if awaited && err == nil {
			notify(a.wake)
		}
	})
}

// ReconcilePrimary has the primary of a cluster compare itself with the spec now, and waits for the result. It does
// nothing unless the cluster has a steady primary that should be running. It returns the error of the reconciliation,
// or that of the RPC if the primary's host does not answer. A reconciliation that has been queued still runs after ctx
// is done.
func (n *Node) ReconcilePrimary(ctx context.Context, cluster string) error {
	state := n.Store.State()
	l, _ := state.Leadership(cluster)
	for i := range state.Instances(cluster) {
		host, known := state.Host(i.Host)
		if known && l.Phase == model.Steady && i.Incarnation == l.Primary && i.Desired == model.DesiredRunning {
			return n.Peers.Call(ctx, host.API, "reconcile", i.Name, nil)
		}
	}
	return nil
}

// serveReconcile waits for a reconciliation of a local instance that begins after the call.
func (n *Node) serveReconcile(ctx context.Context, _, instance string) (struct{}, error) {
	a, err := n.agentOf(instance)
	if err != nil {
		return struct{}{}, err
	}

	result := make(chan error, 1)
	select {
	case a.requests <- result:
		notify(a.wake)
	case <-ctx.Done():
	}

	select {
	case err = <-result:
	case <-ctx.Done():
		err = ctx.Err()
	}
	return struct{}{}, err
}

// ApplyFence calls InstanceManager.ApplyFence for a local instance and returns its error. It fails with
// model.CodeNotFound if the instance has no agent on this host.
func (n *Node) ApplyFence(ctx context.Context, instance string) error {
	a, err := n.agentOf(instance)
	if err != nil {
		return err
	}
	return a.manager.ApplyFence(ctx)
}
