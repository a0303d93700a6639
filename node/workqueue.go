package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Every cluster is evaluated once per sweepInterval even if no change is known. A tick sweeps at most
// sweepBudget clusters, so a full sweep takes longer in large installations.
const (
	sweepInterval = time.Second
	sweepBudget   = 50
)

// roundBudget is the number of active clusters that one round takes from the backlog. When thousands are
// waiting at once, as after the loss of a data center, they take turns and do not delay clusters with new
// reports.
const roundBudget = 300

// Every report and commit starts a round. To bound the cost when many clusters are active, the passes over all of them
// are passSpacing apart for every passGroup clusters. A cluster with a new report does not wait for a pass.
const (
	passGroup   = 8
	passSpacing = 8 * time.Millisecond
)

const (
	// reconnectTime is how long ha.View.MassFailover outlasts the failovers, so that clients have the CPU to reconnect.
	reconnectTime = 2 * time.Second
	// stuckAfter is when a failover no longer counts as a demand for CPU time. It may be waiting for a host indefinitely.
	stuckAfter = 10 * time.Second
)

// workQueue selects the clusters that a controller round evaluates. Active clusters are evaluated in every
// round and idle ones in rotation, which keeps thousands of idle clusters cheap.
type workQueue struct {
	names     []string          // all clusters, sorted
	revisions map[string]uint64 // last seen spec revision, by cluster
	listedAt  time.Duration     // node clock time at which names was built
	cursor    int               // position of the sweep in names
	active    map[string]bool   // clusters whose last evaluation found work to do or to wait for

	backlog           []string                 // active clusters not yet evaluated in the current pass
	deferred          map[string]bool          // clusters that are due as soon as their proposal has ended
	nextPassAt        time.Duration            // node clock time
	nextSweepAt       time.Duration            // observer time
	failingOver       map[string]time.Duration // node clock time at which a cluster was first seen between two primaries
	massFailoverUntil time.Duration            // node clock time
}

func newWorkQueue() workQueue {
	return workQueue{
		revisions:   map[string]uint64{},
		active:      map[string]bool{},
		deferred:    map[string]bool{},
		failingOver: map[string]time.Duration{},
	}
}

// notePhase records whether a cluster is between two primaries, and extends a mass failover if others are too.
func (q *workQueue) notePhase(cluster string, phase model.Phase, now time.Duration) {
	if phase != model.Recruiting && phase != model.Promoting {
		delete(q.failingOver, cluster)
		return
	}

	if since, known := q.failingOver[cluster]; !known {
		q.failingOver[cluster] = now
	} else if now-since >= stuckAfter {
		return
	}

	for other, since := range q.failingOver {
		if other != cluster && now-since < stuckAfter {
			q.massFailoverUntil = now + reconnectTime
			return
		}
	}
}

// round evaluates the clusters that are due.
func (c *controller) round(ctx context.Context) {
	state := c.node.Store.State()
	c.refreshClusters(state)
	for name := range c.dueClusters(state) {
		if c.isFree(name) {
			state = c.node.Store.State() // includes a proposal that was committed during this round
			if cluster, ok := state.Cluster(name); ok {
				c.evaluate(ctx, state, cluster)
			}
		}
		if !c.isFree(name) {
			c.queue.deferred[name] = true
		}
	}
}

// dueClusters returns the clusters to evaluate in this round and advances the queue.
func (c *controller) dueClusters(state State) map[string]bool {
	q := &c.queue
	due := c.queue.deferred
	q.deferred = map[string]bool{}
	for instance := range c.node.Observer.takeChanged() {
		base, _ := model.SplitInstanceName(instance)
		due[base] = true
		if follower := model.FollowerOf(base); q.revisions[follower] != 0 {
			due[follower] = true
		}
	}

	if now := c.node.Clock(); len(q.backlog) == 0 && now < q.nextPassAt {
		c.nextRound = min(c.nextRound, q.nextPassAt-now)
	} else if len(q.backlog) == 0 { // a pass takes a single round except in a mass failure
		var allUp bool
		q.backlog, allUp = c.activeClusters(state)
		spacing := min(time.Duration(len(q.backlog)/passGroup)*passSpacing, ha.TickInterval)
		if allUp { // no timeout is about to begin a failover
			spacing = c.node.Budget.Stretch(spacing)
		}
		q.nextPassAt = now + spacing
	}
	batch := min(len(q.backlog), roundBudget)
	for _, name := range q.backlog[:batch] {
		due[name] = true
	}
	q.backlog = q.backlog[batch:]

	for _, name := range c.node.clustersWithRequests() {
		due[name] = true
	}

	q.sweep(due, c.node.Observer.now())
	return due
}

// sweep adds the next clusters to due once in each tick, however many rounds the reports and commits cause.
func (q *workQueue) sweep(due map[string]bool, now time.Duration) {
	if now < q.nextSweepAt {
		return
	}

	q.nextSweepAt = now - now%ha.TickInterval + ha.TickInterval
	for range min(len(q.names), len(q.names)/int(sweepInterval/ha.TickInterval)+1, sweepBudget) {
		q.cursor = (q.cursor + 1) % len(q.names)
		due[q.names[q.cursor]] = true
	}
}

// activeClusters returns the clusters that have work in progress or an instance on a host that is not up, and whether
// all hosts are up.
func (c *controller) activeClusters(state State) (names []string, allUp bool) {
	names = slices.Collect(maps.Keys(c.queue.active))
	allUp = true
	for host, status := range c.node.Observer.Hosts() {
		if status.State == model.HostUp {
			continue
		}
		allUp = false
		for i := range state.InstancesOf(host) {
			names = append(names, i.Cluster)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), allUp
}

// refreshClusters rebuilds the list of clusters if one may have been created, changed or purged.
func (c *controller) refreshClusters(state State) {
	q := &c.queue
	if now := c.node.Clock(); !c.node.stateChanged.Swap(false) && q.names != nil && now-q.listedAt < sweepInterval {
		return
	}

	q.listedAt = c.node.Clock()
	q.names = q.names[:0]
	for cluster := range state.Clusters() {
		q.names = append(q.names, cluster.Name)
		if q.revisions[cluster.Name] != cluster.Revision {
			q.revisions[cluster.Name] = cluster.Revision
			q.active[cluster.Name] = true
		}
	}

	if len(q.names) == len(q.revisions) {
		return
	}
	for name := range q.revisions {
		if _, exists := slices.BinarySearch(q.names, name); !exists {
			delete(q.revisions, name)
			delete(q.active, name)
			delete(q.failingOver, name)
			delete(c.trackers, name)
			delete(c.choices, name)
			delete(c.stepTimers, name)
			delete(c.asides, name)
			delete(c.preparations, name)
			delete(c.vacating, name)
			delete(c.unplaced, name)
		}
	}
}

// isIdle reports whether the cluster can be left to the periodic sweep.
func isIdle(v ha.View, d ha.Decision) bool {
	isQueued := func(m ha.Member) bool { return m.Report.Queued && m.Report.State == ha.Down }
	if v.Leadership.ColdStart != "" && v.Request == nil && slices.ContainsFunc(v.Members, isQueued) {
		return true // it waits for that start, which changes a report
	}
	return v.Leadership.Phase == model.Steady && v.Leadership.NextRule == nil && v.Leadership.Serving &&
		d.Waiting == "" && len(d.Resume) == 0 && v.Request == nil
}
