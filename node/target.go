package node

import (
	"context"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// confirmTimeout is how long the host of a switchover's target has to confirm that it is ready.
const confirmTimeout = requestTimeout * 2 / 3

// confirmation is what the target of a switchover has just found out about itself.
type confirmation struct {
	PortError string          `json:"portError,omitempty"`
	Readiness model.Readiness `json:"readiness"`
}

// awaitsConfirmation reports whether d answers a switchover request from an outdated report. If so, it asks for a new
// one in the background, and the caller must decide again in a later round.
func (c *controller) awaitsConfirmation(ctx context.Context, v ha.View, d ha.Decision) bool {
	if v.Request == nil || !v.Request.IsSwitchover() || !v.Leadership.Phase.Stable() {
		return false
	}
	key := "confirm " + v.Leadership.Cluster
	if !c.isFree(key) {
		return true
	}

	c.node.mu.Lock()
	request := c.node.requests[v.Leadership.Cluster]
	outdated := request == nil || len(request.request.Unconfirmed) != len(v.Request.Unconfirmed)
	c.node.mu.Unlock()
	if outdated { // it was withdrawn, or a host has failed to confirm since v was built
		return true
	}

	for _, m := range v.Members {
		if needsConfirmation(v, d, &m) && !slices.Contains(request.asked, m.Incarnation) {
			request.asked = append(request.asked, m.Incarnation)
			c.inquire(ctx, confirmTimeout, key, func(ctx context.Context) {
				if !c.node.confirmTarget(ctx, m.Host, m.Instance) {
					c.node.mu.Lock()
					defer c.node.mu.Unlock()
					request.request.Unconfirmed = append(request.request.Unconfirmed, m.Incarnation)
				}
			})
			return true
		}
	}
	return false
}

// needsConfirmation reports whether d makes m the target of a switchover, or may have refused it for what it has
// reported. A refusal counts only for an operator, since pgctl repeats its own requests.
func needsConfirmation(v ha.View, d ha.Decision, m *ha.Member) bool {
	switch r := v.Request; {
	case m.Incarnation == v.Leadership.Primary:
		return false
	case d.Rejection != nil:
		reported := m.Report.PortError != "" || m.Unready != ""
		return r.Reason == "" && reported && m.HostStatus.Responsive() && (r.To == "" || r.To == m.Incarnation)
	case !d.Accepted || d.Next == nil:
		return false
	case d.Next.Switchover != nil:
		return d.Next.Switchover.To == m.Incarnation
	}
	return d.Next.Primary == m.Incarnation // the leader of a standby cluster
}

// confirmTarget has an instance repeat its trials and the probe of its port, and waits for the heartbeat with the
// results. It returns false if the host does not answer, or its heartbeats do not arrive.
func (n *Node) confirmTarget(ctx context.Context, hostName, instance string) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	var found confirmation
	host, _ := n.Store.State().Host(hostName)
	if err := n.Peers.Call(ctx, host.API, "confirm-target", instance, &found); err != nil {
		n.Log.Info("the target of a switchover has not confirmed that it is ready", "instance", instance, "error", err)
		return false
	}

	for began := n.Clock(); ; {
		heard, _ := n.Observer.Report(hostName, instance)
		same := heard.Report.PortError == found.PortError && heard.Report.Readiness.Equal(&found.Readiness)
		superseded := n.Clock()-began-heard.Age > ha.CalmInterval // by a later trial or probe
		if same || superseded {
			return true
		}
		if !sleep(ctx, fastPoll, nil) {
			return false
		}
	}
}

// serveConfirmTarget has a local instance try its next steps now, and its port probed.
func (n *Node) serveConfirmTarget(ctx context.Context, _, instance string) (found confirmation, err error) {
	a, err := n.agentOf(instance)
	if err != nil {
		return found, err
	}

	var probe sync.WaitGroup
	probe.Go(func() { n.probePorts(ctx, []*agent{a}) })
	found.Readiness, err = a.manager.ConfirmReadiness(ctx)
	notify(a.wake)
	probe.Wait()

	found.PortError = a.currentPort().failure
	return found, err
}
