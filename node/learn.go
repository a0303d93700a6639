package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// learn keeps, in the store, what silence of each host means its failure: too little patience costs every
// user of its leaders a failover that nobody needed, too much costs time when one is needed.
func (c *controller) learn(ctx context.Context, state State) {
	ended := c.node.Observer.silences()
	if len(ended) == 0 && c.node.Clock()-c.forgot < time.Minute {
		return
	}
	c.forgot = c.node.Clock()
	for host := range state.Hosts() {
		detect := max(host.DetectionTimeout, ha.DetectLeast)
		next, events := detect, []model.Event(nil)
		if s, silent := ended[host.Name]; silent {
			next, events = c.lesson(state, host, s)
		} else if c.node.Wall().Sub(host.DetectionAdjustedAt) >= ha.DetectMemory {
			next = ha.Forget(detect)
		}
		if key := "host " + host.Name; next != detect && c.claim(key) {
			c.propose(ctx, key, func(ctx context.Context) error {
				return c.node.Proposer.LearnHost(ctx, host.Name, next, events)
			})
		}
	}
}

// lesson is what a silence of a host that leads, or led until that silence, teaches.
func (c *controller) lesson(state State, host model.Host, silence time.Duration) (time.Duration, []model.Event) {
	next, events := max(host.DetectionTimeout, ha.DetectLeast), []model.Event(nil)
	for i := range state.InstancesOf(host.Name) {
		l, led := state.Leadership(i.Cluster)
		cluster, declared := state.Cluster(i.Cluster)
		if !led || !declared {
			continue
		}
		v := c.view(state, cluster, slices.Collect(state.Instances(i.Cluster)), l, ha.NewMemory(0))
		m := find(v.Members, i.Incarnation)
		m.Detect = next
		learned, falsely := ha.Learn(&v, m, silence)
		if next = learned; falsely {
			events = append(events, model.Event{
				Severity: model.SeverityWarning, Cluster: i.Cluster, Instance: i.Name, Host: host.Name, Epoch: l.Epoch, Kind: "failover.false",
				Message: fmt.Sprintf("%s served on while its host was not heard for %s; from now on %s of silence mean that %s has failed",
					i.Name, silence.Round(ha.Tick), next.Round(ha.Tick), host.Name),
			})
		}
	}
	return next, events
}
