package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// adaptDetectionTimeouts keeps, in the store, what silence of each host means its failure: too little patience costs every
// user of its leaders a failover that nobody needed, too much costs time when one is needed.
func (c *controller) adaptDetectionTimeouts(ctx context.Context, state State) {
	gaps := c.node.Observer.takeGaps()
	if len(gaps) == 0 && c.node.Clock()-c.adaptedAt < time.Minute {
		return
	}
	c.adaptedAt = c.node.Clock()
	for host := range state.Hosts() {
		timeout := max(host.DetectionTimeout, ha.DetectLeast)
		next, events := timeout, []model.Event(nil)
		if s, silent := gaps[host.Name]; silent {
			next, events = c.timeoutAfterGap(state, host, s)
		} else if c.node.Wall().Sub(host.DetectionAdjustedAt) >= ha.DetectMemory {
			next = ha.Forget(timeout)
		}
		if key := "host " + host.Name; next != timeout && c.isFree(key) {
			c.propose(ctx, key, func(ctx context.Context) error {
				return c.node.Proposer.LearnHost(ctx, host.Name, next, events)
			})
		}
	}
}

// timeoutAfterGap is what a silence of a host that leads, or led until that silence, teaches.
func (c *controller) timeoutAfterGap(state State, host model.Host, silence time.Duration) (time.Duration, []model.Event) {
	next, events := max(host.DetectionTimeout, ha.DetectLeast), []model.Event(nil)
	for i := range state.InstancesOf(host.Name) {
		l, hasLeadership := state.Leadership(i.Cluster)
		cluster, hasSpec := state.Cluster(i.Cluster)
		if !hasLeadership || !hasSpec {
			continue
		}
		v := c.view(state, cluster, slices.Collect(state.Instances(i.Cluster)), l, ha.NewMemory(0))
		m := findMember(v.Members, i.Incarnation)
		m.Detect = next
		adapted, unnecessary := ha.Learn(&v, m, silence)
		if next = adapted; unnecessary {
			events = append(events, model.Event{
				Severity: model.SeverityWarning, Cluster: i.Cluster, Instance: i.Name, Host: host.Name, Epoch: l.Epoch, Kind: "failover.false",
				Message: fmt.Sprintf("%s served on while its host was not heard for %s; from now on %s of silence mean that %s has failed",
					i.Name, silence.Round(ha.Tick), next.Round(ha.Tick), host.Name),
			})
		}
	}
	return next, events
}
