package node

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/standby"
)

// SourceInspector is implemented by an InstanceManager that can be part of a standby cluster.
type SourceInspector interface {
	// InspectSource observes the instance and, on the standby leader, the source.
	InspectSource(ctx context.Context, cluster model.Cluster, isLeader bool) (standby.Evidence, error)
}

// act returns the next steps of an instance.
func act(v ha.InstanceView, cluster *model.Cluster) []ha.Step {
	switch {
	case v.Leadership.Phase != model.Following:
		return ha.Act(v)
	case v.Local.Cold && v.Postgres.State == ha.Running && v.Postgres.Busy == "":
		return []ha.Step{{Action: ha.RecordCurrent, Reason: "a standby cluster has acknowledged no commit"}}
	}
	return standby.Act(v, cluster.Spec.Standby)
}

// limitTimeline completes the state of an instance that was part of a standby cluster. It accepted any timeline of the
// source, which may have gone on to use the same ID as this cluster's first promotion (P2).
func limitTimeline(local *ha.Local, l *model.Leadership) {
	if local.MaxTimeline == 0 && local.SystemID != "" {
		local.MaxTimeline = l.InheritedTimeline()
	}
}

// evaluateStandby is the part of evaluate for a cluster in the phase model.Following.
func (c *controller) evaluateStandby(
	ctx context.Context, state State, cluster model.Cluster, instances []model.Instance, v ha.View,
) {
	view := standby.View{View: v, Source: cluster.Spec.Standby, Cutover: cluster.Status.Data.Cutover}
	for _, i := range instances {
		if i.Reinit {
			view.Reinit = append(view.Reinit, i.Incarnation)
		}
	}

	d := standby.Decide(view)
	if c.awaitsConfirmation(ctx, v, d) {
		view.Request = nil
		d = standby.Decide(view)
	}
	if d.Next == nil {
		c.node.completeRequest(cluster.Name, d)
	}
	if d.Next == nil && len(d.Replace) == 0 {
		if cluster.Spec.Standby.Enabled() && !c.advanceRestart(ctx, state, cluster, instances, v) && d.Waiting == "" {
			delete(c.queue.active, cluster.Name)
		}
		return
	}

	c.propose(ctx, cluster.Name, func(ctx context.Context) error { return c.commitDecision(ctx, v.Leadership, d) })
}

func (n *Node) serveInspect(ctx context.Context, _, instance string) (standby.Evidence, error) {
	a, err := n.agentOf(instance)
	if err != nil {
		return standby.Evidence{}, err
	}

	state := n.Store.State()
	cluster, _ := state.Cluster(a.self.Cluster)
	l, _ := state.Leadership(a.self.Cluster)
	inspector, ok := a.manager.(SourceInspector)
	if !ok || l.Phase != model.Following {
		return standby.Evidence{}, model.Errorf(model.CodeConflict, "%s is not part of a standby cluster", instance)
	}
	return inspector.InspectSource(ctx, cluster, l.Primary == a.self.Incarnation)
}
