package node

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The controller asks for switchovers itself in a rolling restart, and when a primary must leave its host. Like an
// operator's, they are only requests to the failover protocol, which may refuse them.

const (
	// checkpointLife is how long retries do without another checkpoint, which would only generate WAL.
	checkpointLife = time.Minute
	// vacateRetryInterval is the time between attempts to switch over from a primary that must leave its host.
	vacateRetryInterval = 10 * time.Second
	// vacateTurn is how long such a switchover counts on its hosts. A longer one waits for something else than a CPU.
	vacateTurn = 30 * time.Second
)

// preparation is the last warm-up and checkpoint for a switchover of a cluster.
type preparation struct {
	epoch model.Epoch
	at    time.Duration // node clock
}

// checkpointKey returns the runAsync key of a cluster's preparation. It differs from the cluster's own key so that a
// checkpoint does not block failover.
func checkpointKey(cluster string) string { return "checkpoint " + cluster }

// afterCheckpoint runs Node.warmUp and Node.checkpoint in the background, and passes the result to then.
func (c *controller) afterCheckpoint(
	ctx context.Context, l model.Leadership, instances []model.Instance, to model.Incarnation, then func(err error),
) {
	c.runAsync(ctx, WarmUpTimeout+requestTimeout, checkpointKey(l.Cluster), func(ctx context.Context) error {
		c.node.warmUp(ctx, l.Cluster, to)
		then(c.node.checkpoint(ctx, l, instances))
		return nil
	})
}

// switchOver prepares a switchover, and then queues r unless the primary has changed. It does nothing while a
// preparation or another request is pending; a later round retries.
func (c *controller) switchOver(
	ctx context.Context, l model.Leadership, instances []model.Instance, r *pendingRequest,
) {
	now := c.node.Clock()
	switch last := c.preparations[l.Cluster]; {
	case !c.isFree(checkpointKey(l.Cluster)):
	case last.epoch == l.Epoch && now-last.at < checkpointLife:
		c.node.enqueue(l.Cluster, r)
	default:
		c.preparations[l.Cluster] = preparation{epoch: l.Epoch, at: now}
		c.afterCheckpoint(ctx, l, instances, r.request.To, func(err error) {
			if err == nil {
				c.node.enqueue(l.Cluster, r)
			}
		})
	}
}

// restartSwitchover returns the request of a rolling restart, which can do without it. "" selects the best standby.
func restartSwitchover(to model.Incarnation) *pendingRequest {
	request := ha.Request{To: to, Reason: "switchover for a rolling restart"}
	return &pendingRequest{request: request, result: make(chan error, 1), keepUnlogged: true}
}

// vacateSwitchover is like restartSwitchover for a primary that must leave its host.
func vacateSwitchover(to model.Incarnation) *pendingRequest {
	request := ha.Request{To: to, Reason: "removing the primary from its host requires a switchover"}
	return &pendingRequest{request: request, result: make(chan error, 1)}
}

// vacating is the effort to get the primary of an epoch off its host. It lasts until the cluster's instances are where
// they belong. Times are those of the node clock.
type vacating struct {
	epoch model.Epoch
	hosts []string // of the cluster's instances
	began time.Duration
	tried time.Duration
}

// vacatePrimary switches over from a primary that must leave its host. Clusters that share a host take turns, because
// their switchovers would prolong each other. The retries of a cluster take no further turn, so that a refused
// switchover cannot hold the others up.
func (c *controller) vacatePrimary(
	ctx context.Context, state State, cluster *model.Cluster, l model.Leadership, instances []model.Instance,
) {
	now := c.node.Clock()
	v := c.vacating[l.Cluster]
	switch {
	case v.epoch != l.Epoch:
		v = vacating{epoch: l.Epoch, began: now}
		for _, i := range instances {
			v.hosts = append(v.hosts, i.Host)
		}
		if !c.hasTurnOn(state, v.hosts) {
			return
		}
	case now-v.tried < vacateRetryInterval:
		return
	}

	v.tried = now
	c.vacating[l.Cluster] = v
	c.switchOver(ctx, l, instances, vacateSwitchover(chooseSuccessor(state, cluster, l, instances)))
}

// hasTurnOn reports whether all the hosts have the cores for one more switchover of vacatePrimary.
func (c *controller) hasTurnOn(state State, hosts []string) bool {
	for _, name := range hosts {
		running := 0
		for _, v := range c.vacating {
			if c.node.Clock()-v.began < vacateTurn && slices.Contains(v.hosts, name) {
				running++
			}
		}
		if host, _ := state.Host(name); !host.HasTurnBeside(running) {
			return false
		}
	}
	return true
}
