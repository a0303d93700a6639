package node

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// sweepInterval is how often every cluster is looked at, whether or not anything is known to have changed; in
// large installations less often, since one round looks at sweepBudget of them at most.
const (
	sweepInterval = time.Second
	sweepBudget   = 50
)

// roundBudget bounds how many clusters one round looks at without news of them. When thousands wait for
// something at the same time (a data center is gone) they come in turn, and the others are not held up.
const roundBudget = 300

// workQueue says which clusters a round of the controller looks at. Those in which something is going on
// come every time, the many others in turn: an installation of thousands at rest costs little.
type workQueue struct {
	names     []string          // all clusters
	revisions map[string]uint64 // of their declarations, as last seen
	listedAt  time.Duration     // on the node's clock: when order was made
	cursor    int
	active    map[string]bool // the last look found something to do or to wait for

	backlog []string // what waits for its turn in this lap
}

func newWorkQueue() workQueue {
	return workQueue{revisions: map[string]uint64{}, active: map[string]bool{}}
}

// round looks at the clusters that are due.
func (c *controller) round(ctx context.Context) {
	state := c.node.Store.State()
	c.refreshClusters(state)
	c.adaptDetectionTimeouts(ctx, state)
	for name := range c.dueClusters(state) {
		if cluster, ok := state.Cluster(name); ok && c.isFree(name) {
			c.evaluate(ctx, state, cluster)
		}
	}
}

// dueClusters are the clusters that this round looks at.
func (c *controller) dueClusters(state State) map[string]bool {
	a, due := &c.queue, map[string]bool{}
	for instance := range c.node.Observer.takeChanged() {
		due[instance[:max(strings.LastIndexByte(instance, '-'), 0)]] = true
	}
	if len(a.backlog) == 0 { // they have all had their turn, which takes one round but in a disaster
		a.backlog = c.activeClusters(state)
	}
	batch := min(len(a.backlog), roundBudget)
	for _, name := range a.backlog[:batch] {
		due[name] = true
	}
	a.backlog = a.backlog[batch:]
	for _, name := range c.node.clustersWithRequests() {
		due[name] = true
	}
	for range min(len(a.names), len(a.names)/int(sweepInterval/ha.Tick)+1, sweepBudget) {
		a.cursor = (a.cursor + 1) % len(a.names)
		due[a.names[a.cursor]] = true
	}
	return due
}

// activeClusters are the clusters in which something is going on, or that have an instance on a silent host.
func (c *controller) activeClusters(state State) []string {
	names := slices.Collect(maps.Keys(c.queue.active))
	for host, age := range c.node.Observer.Hosts() {
		if age <= ha.Heartbeat+ha.Tick {
			continue
		}
		for i := range state.InstancesOf(host) {
			names = append(names, i.Cluster)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// refreshClusters makes the list of all clusters anew when one may have been declared, changed or purged.
func (c *controller) refreshClusters(state State) {
	a := &c.queue
	if now := c.node.Clock(); !c.node.stateChanged.Swap(false) && a.names != nil && now-a.listedAt < sweepInterval {
		return
	}
	a.listedAt, a.names = c.node.Clock(), a.names[:0]
	for cluster := range state.Clusters() {
		a.names = append(a.names, cluster.Name)
		if a.revisions[cluster.Name] != cluster.Revision {
			a.revisions[cluster.Name], a.active[cluster.Name] = cluster.Revision, true
		}
	}
	if len(a.names) == len(a.revisions) {
		return
	}
	for name := range a.revisions {
		if _, exists := slices.BinarySearch(a.names, name); !exists {
			delete(a.revisions, name)
			delete(a.active, name)
			delete(c.trackers, name)
		}
	}
}

// isIdle says whether there is nothing that the next round should look at again.
func isIdle(v ha.View, d ha.Decision) bool {
	return v.Leadership.Phase == model.Steady && v.Leadership.NextRule == nil && v.Leadership.Serving && d.Waiting == "" &&
		v.Request == nil
}
