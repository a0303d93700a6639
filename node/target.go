package node

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/node/ha"
)

// A firewall may have changed since the last periodic probe, so a switchover is decided only after a new one. As with
// the pause of the poolers, the failover protocol merely sees a request that arrives later.

// awaitsPortProbe reports whether d answers a switchover request from an outdated probe. If so, it starts a new one in
// the background, and the caller must decide again in a later round.
func (c *controller) awaitsPortProbe(ctx context.Context, v ha.View, d ha.Decision) bool {
	if v.Request == nil || !v.Request.IsSwitchover() || !v.Leadership.Phase.Stable() {
		return false
	}
	key := "port " + v.Leadership.Cluster
	if !c.isFree(key) {
		return true
	}

	c.node.mu.Lock()
	request := c.node.requests[v.Leadership.Cluster]
	c.node.mu.Unlock()
	if request == nil { // withdrawn
		return true
	}

	for _, m := range v.Members {
		if dependsOnPort(v, d, &m) && !slices.Contains(request.probed, m.Incarnation) {
			request.probed = append(request.probed, m.Incarnation)
			c.runAsync(ctx, requestTimeout, key, func(ctx context.Context) error {
				c.node.refreshPort(ctx, m.Host, m.Instance)
				return nil
			})
			return true
		}
	}
	return false
}

// dependsOnPort reports whether d makes m the target of a switchover, or may have refused it for its port. A refusal
// counts only for an operator, since pgctl repeats its own requests.
func dependsOnPort(v ha.View, d ha.Decision, m *ha.Member) bool {
	switch r := v.Request; {
	case m.Incarnation == v.Leadership.Primary:
		return false
	case d.Rejection != nil:
		return r.Reason == "" && m.Report.PortError != "" && (r.To == "" || r.To == m.Incarnation)
	case !d.Accepted || d.Next == nil:
		return false
	case d.Next.Switchover != nil:
		return d.Next.Switchover.To == m.Incarnation
	}
	return d.Next.Primary == m.Incarnation // the leader of a standby cluster
}

// refreshPort has the port of an instance probed, and waits for the heartbeat with the result. If the host does not
// answer, its last report stands.
func (n *Node) refreshPort(ctx context.Context, hostName, instance string) {
	state := n.Store.State()
	ctx, cancel := context.WithTimeout(ctx, 3*portRounds*portTimeout(state))
	defer cancel()

	var failure string
	host, _ := state.Host(hostName)
	if err := n.Peers.Call(ctx, host.API, "probe-port", instance, &failure); err != nil {
		n.Log.Info("failed to probe the port of a switchover's target", "instance", instance, "error", err)
		return
	}

	for {
		heard, _ := n.Observer.Report(hostName, instance)
		if heard.Report.PortError == failure || !sleep(ctx, fastPoll, nil) {
			return
		}
	}
}
