package node

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/standby"
)

// A dry run must get the answer that the request would get, and that depends on what only the running controller
// knows, such as how long a primary has made no progress. So the controller hands out a copy of its view between two
// rounds, and the caller decides on that. A dry run never takes the place of the cluster's one pending request.

// maxPreviews bounds the views that the controller builds between two rounds.
const maxPreviews = 8

// viewRequest asks the controller for the view on which it would decide a request.
type viewRequest struct {
	cluster model.Cluster
	request ha.Request
	result  chan ha.View // buffered
}

// serveViews answers the waiting viewRequests.
func (c *controller) serveViews() {
	for range len(c.node.viewRequests) {
		r := <-c.node.viewRequests
		name := r.cluster.Name
		tracker := ha.NewClusterTracker(c.node.Observer.now())
		if known := c.trackers[name]; known != nil {
			tracker = known.Clone()
		}

		state := c.node.Store.State()
		l, _ := state.Leadership(name)
		v := c.view(state, r.cluster, slices.Collect(state.Instances(name)), l, tracker)
		v.Request = &r.request
		c.countPrimaries(state, &v)
		r.result <- v
	}
}

// preview returns the controller's view of a cluster, and what it would decide about request.
func (n *Node) preview(ctx context.Context, name string, request ha.Request) (v ha.View, d ha.Decision, _ error) {
	state := n.Store.State()
	cluster, _ := state.Cluster(name)
	if _, initialized := state.Leadership(name); !initialized || cluster.Deleted != nil || cluster.IsHalted() {
		return v, d, model.Errorf(model.CodeConflict, "cluster %s is not running", name).
			WithHint("see pgctl status %s", name)
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r := viewRequest{cluster: cluster, request: request, result: make(chan ha.View, 1)}
	select {
	case n.viewRequests <- r:
	case <-ctx.Done():
	}
	select {
	case v = <-r.result:
	case <-ctx.Done():
		return v, d, model.Errorf(model.CodeUnavailable, "the failover controller has not answered").WithHint("try again")
	}

	if v.Leadership.Phase == model.Following {
		d = standby.Decide(standby.View{View: v, Source: cluster.Spec.Standby, Cutover: cluster.Status.Data.Cutover})
	} else {
		d = ha.Decide(v)
	}
	if d.Rejection != nil {
		return v, d, d.Rejection
	}
	return v, d, nil
}

// PlanLeaderChange fails as [Node.RequestLeaderChange] would, but changes and prepares nothing. It returns the instance
// that would take over, or "" if the controller would choose that later.
func (n *Node) PlanLeaderChange(ctx context.Context, change LeaderChange) (string, error) {
	request, _, err := n.checkLeaderChange(change)
	if err != nil {
		return "", err
	}
	if !change.Failover {
		n.awaitCollations(ctx, n.Store.State(), change.Cluster)
	}

	v, d, err := n.preview(ctx, change.Cluster, request)
	if !change.Failover && n.confirmTargets(ctx, v, d, &request) {
		v, d, err = n.preview(ctx, change.Cluster, request)
	}
	if err != nil || change.To != "" || !d.Accepted || d.Next == nil {
		return change.To, err
	}

	to := d.Next.Primary
	if d.Next.Switchover != nil {
		to = d.Next.Switchover.To
	}
	if m := findMember(v.Members, to); m != nil {
		return m.Instance, nil
	}
	return "", nil
}

// confirmTargets asks the instances on which the answer d to a switchover depends, and reports whether there are any.
func (n *Node) confirmTargets(ctx context.Context, v ha.View, d ha.Decision, request *ha.Request) (asked bool) {
	for _, m := range v.Members {
		if !v.Leadership.Phase.Stable() || !needsConfirmation(v, d, &m) {
			continue
		}
		asked = true
		if !n.confirmTarget(ctx, m.Host, m.Instance) {
			request.Unconfirmed = append(request.Unconfirmed, m.Incarnation)
		}
	}
	return asked
}
