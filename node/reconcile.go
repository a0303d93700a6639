package node

import (
	"context"

	"github.com/pgctl/pgctl/model"
)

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
