package node

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/standby"
)

// Methods returns the RPC methods that the node serves to other daemons, by name.
func (n *Node) Methods() map[string]peer.Method {
	return map[string]peer.Method{
		// Served by checkers.
		"check-hosts":    peer.Handle(peer.ServersOnly, n.serveCheckHosts),
		methodDiskFaults: peer.Handle(peer.AnyHost, n.serveDiskFaults),
		"check-link":     peer.Handle(peer.ServersOnly, n.serveCheckLink),
		"transfer":       peer.Handle(peer.AnyHost, serveTransfer),
		"check-ports":    peer.Handle(peer.AnyHost, n.serveCheckPorts),

		// Served by the host of an instance.
		"source":         peer.Handle(peer.AnyHost, n.serveUpstream),
		"probe":          peer.Handle(peer.AnyHost, n.serveProbe),
		"failsafe":       peer.Handle(peer.AnyHost, n.serveFailsafe),
		"reconcile":      peer.Handle(peer.ServersOnly, n.serveReconcile),
		"refresh":        peer.Handle(peer.AnyHost, n.serveRefresh),
		"confirm-target": peer.Handle(peer.ServersOnly, n.serveConfirmTarget),
		"checkpoint":     n.actionMethod(ha.Checkpoint),
		"reload":         n.actionMethod(ha.Reload),
		"resume-replay":  n.actionMethod(ha.ResumeReplay),

		standby.MethodInspect: peer.Handle(peer.ServersOnly, n.serveInspect),

		// Served by the Raft leader.
		"maintenance":  peer.Handle(peer.ServersOnly, n.serveMaintenance),
		"request":      peer.Handle(peer.ServersOnly, n.serveLeaderChange),
		"plan-request": peer.Handle(peer.ServersOnly, n.servePlan),
		"view":         peer.Handle(peer.AnyHost, n.serveView),
		"voter-change": peer.Handle(peer.AnyHost, n.serveVoterChange),
	}
}

// agentOf returns the agent of a local instance.
func (n *Node) agentOf(instance string) (*agent, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if a := n.agents[instance]; a != nil {
		return a, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "instance %s is not on this host", instance)
}

func (n *Node) serveUpstream(ctx context.Context, _ string, req upstreamRequest) (ha.Source, error) {
	a, err := n.agentOf(req.Instance)
	if err != nil {
		return ha.Source{}, err
	}
	return a.describeUpstream(ctx, req)
}

// serveProbe makes a local standby probe its primary. The probe runs independently of the standby's own health check,
// so that a hung standby can still confirm that the primary is alive.
func (n *Node) serveProbe(ctx context.Context, _, instance string) (struct{}, error) {
	a, err := n.agentOf(instance)
	if err != nil {
		return struct{}{}, err
	}
	a.probePrimary(ctx)
	return struct{}{}, nil
}

// serveFailsafe accepts only hosts of the instance's cluster, because a failsafe check can postpone an election.
func (n *Node) serveFailsafe(ctx context.Context, from string, req ha.FailsafeRequest) (ha.FailsafeResponse, error) {
	a, err := n.agentOf(req.Instance)
	if err != nil {
		return ha.FailsafeResponse{}, err
	}

	for i := range n.Store.State().Instances(a.self.Cluster) {
		if i.Host == from {
			return a.handleFailsafe(ctx, req)
		}
	}
	return ha.FailsafeResponse{}, model.Errorf(model.CodeUnauthorized,
		"host %s has no instance of cluster %s", from, a.self.Cluster)
}

// actionMethod returns a method that runs action on the named instance. It bypasses ha.Act, so the action must be
// safe in any state.
func (n *Node) actionMethod(action ha.Action) peer.Method {
	return peer.Handle(peer.ServersOnly, func(ctx context.Context, _, instance string) (struct{}, error) {
		a, err := n.agentOf(instance)
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, a.manager.Do(ctx, Task{Step: ha.Step{Action: action}})
	})
}

func (n *Node) serveMaintenance(ctx context.Context, _ string, req MaintenanceRequest) (struct{}, error) {
	return struct{}{}, n.RequestMaintenance(ctx, req)
}

func (n *Node) serveLeaderChange(ctx context.Context, _ string, req LeaderChange) (struct{}, error) {
	return struct{}{}, n.RequestLeaderChange(ctx, req)
}

func (n *Node) servePlan(ctx context.Context, _ string, req LeaderChange) (string, error) {
	return n.PlanLeaderChange(ctx, req)
}

func (n *Node) serveView(_ context.Context, _, cluster string) (DecisionRecord, error) {
	return n.View(cluster)
}

// serveVoterChange returns the membership change that the Raft leader is applying or waiting for.
func (n *Node) serveVoterChange(context.Context, string, struct{}) (voters.Change, error) {
	if err := n.requireRaftLeader(); err != nil {
		return voters.Change{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.voterChange, nil
}
