package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// adaptDetectionTimeouts adjusts each host's failure detection timeout to its observed heartbeat gaps. A
// timeout that is too short causes unnecessary failovers; one that is too long delays necessary ones.
func (c *controller) adaptDetectionTimeouts(ctx context.Context, state State) {
	gaps := c.node.Observer.takeGaps()
	if len(gaps) == 0 && c.node.Clock()-c.adaptedAt < time.Minute {
		return
	}
	c.adaptedAt = c.node.Clock()
	for host := range state.Hosts() {
		timeout := max(host.DetectionTimeout, ha.MinDetectionTimeout)
		next, events := timeout, []model.Event(nil)
		if s, silent := gaps[host.Name]; silent {
			next, events = c.timeoutAfterGap(state, host, s)
		} else if c.node.WallClock().Sub(host.DetectionAdjustedAt) >= ha.DetectionHalfLife {
			next = ha.DecayDetectionTimeout(timeout)
		}
		if key := "host " + host.Name; next != timeout && c.isFree(key) {
			c.propose(ctx, key, func(ctx context.Context) error {
				return c.node.Proposer.SetDetectionTimeout(ctx, host.Name, next, events)
			})
		}
	}
}

// timeoutAfterGap returns the detection timeout for a host whose heartbeats resumed after silence, and an
// event for each failover that turned out to be unnecessary.
func (c *controller) timeoutAfterGap(
	state State, host model.Host, silence time.Duration,
) (time.Duration, []model.Event) {
	next, events := max(host.DetectionTimeout, ha.MinDetectionTimeout), []model.Event(nil)
	for i := range state.InstancesOf(host.Name) {
		l, hasLeadership := state.Leadership(i.Cluster)
		cluster, hasSpec := state.Cluster(i.Cluster)
		if !hasLeadership || !hasSpec {
			continue
		}
		v := c.view(state, cluster, slices.Collect(state.Instances(i.Cluster)), l, ha.NewClusterTracker(0))
		m := findMember(v.Members, i.Incarnation)
		m.DetectionTimeout = next
		adapted, unnecessary := ha.AdaptDetectionTimeout(&v, m, silence)
		if next = adapted; unnecessary {
			events = append(events, model.Event{
				Severity: model.SeverityWarning, Cluster: i.Cluster, Instance: i.Name, Host: host.Name,
				Epoch: l.Epoch, Kind: "failover.false",
				Message: fmt.Sprintf("%s was still serving during a heartbeat gap of %s; "+
					"the failure detection timeout is now %s for host %s",
					i.Name, silence.Round(ha.TickInterval), next.Round(ha.TickInterval), host.Name),
			})
		}
	}
	return next, events
}
