package node

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// controller is what runs on the Raft leader. Nothing that it remembers matters for safety.
type controller struct {
	node         *Node
	trackers     map[string]*ha.Memory
	queue        workQueue
	electedAt    time.Duration // punctual time of its election
	nextRound    time.Duration // until the next round, if it is to come before the next tick
	adaptedAt    time.Duration // on the node's clock: when it looked last what to forget about hosts
	retention    map[string]retentionTimer
	checkpointAt map[string]time.Duration // likewise: when leaders last made a checkpoint for a rolling restart
	switchoverAt map[string]time.Duration // on the node's clock: when leaders that are to go were asked last
	unplaced     map[string]string        // why hosts do not suffice, by cluster, as last said
	background   sync.WaitGroup

	mu   sync.Mutex
	busy map[string]bool // clusters with a proposal under way
}

// retentionTimer is when a controller first saw a revision of a deleted cluster, on the node's clock.
type retentionTimer struct {
	revision uint64
	start    time.Duration
	proposed time.Duration // since then, when that was last to be noted
}

func newController(n *Node) *controller {
	return &controller{
		node: n, trackers: map[string]*ha.Memory{}, queue: newWorkQueue(), busy: map[string]bool{}, retention: map[string]retentionTimer{}, unplaced: map[string]string{}, switchoverAt: map[string]time.Duration{}, checkpointAt: map[string]time.Duration{}, electedAt: n.Observer.now(),
	}
}

// runController runs a controller for as long as this daemon is the Raft leader.
func (n *Node) runController(ctx context.Context) {
	var c *controller
	interval := time.Duration(ha.Tick) // whoever does not lead only keeps its ear fresh, for those who ask it
	for next := time.Duration(0); sleep(ctx, min(next, n.untilNext(interval)), n.wakeController); {
		n.controllerLiveness.checkIn(idleLimit)
		n.Observer.tick(n.Clock())
		leads := n.Quorum.IsLeader()
		if interval = ha.Heartbeat; leads {
			interval = ha.Tick
		}
		next = interval
		n.Observer.setTickInterval(interval)
		switch {
		case leads && c == nil:
			n.Observer.becomeLeader()
			c = newController(n)
			n.Log.Info("this daemon decides now: it leads the Raft group")
		case !leads && c != nil:
			n.controllerLiveness.checkIn(0) // until proposals have failed
			c.background.Wait()
			n.failRequests()
			c = nil
		}
		n.reconcileVoters(ctx, leads)
		if c != nil {
			c.nextRound = ha.Tick
			n.controllerLiveness.checkIn(roundLimit)
			c.round(ctx)
			n.controllerLiveness.checkIn(idleLimit)
			next = c.nextRound
		}
	}
	if c != nil {
		c.background.Wait()
	}
	n.voterChanges.Wait()
}

// isFree says whether nothing is being proposed about the cluster.
func (c *controller) isFree(cluster string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.busy[cluster]
}

// evaluate decides about one cluster and proposes beside the loop, so that a slow commit of one does
// not delay the others.
func (c *controller) evaluate(ctx context.Context, state State, cluster model.Cluster) {
	leadership, hasLeadership := state.Leadership(cluster.Name)
	c.queue.active[cluster.Name] = true // until this look finds nothing to do
	instances := slices.Collect(state.Instances(cluster.Name))
	if plan := c.assign(state, cluster, instances, leadership, hasLeadership); plan != nil {
		c.propose(ctx, cluster.Name, plan)
		return
	}
	if !hasLeadership || cluster.Deleted != nil {
		return
	}
	m := c.trackers[cluster.Name]
	if m == nil {
		m = ha.NewMemory(c.node.Observer.now())
		c.trackers[cluster.Name] = m
	}
	if c.runScheduled(ctx, cluster.Name, leadership, instances) {
		return
	}
	view := c.view(state, cluster, instances, leadership, m)
	decision := ha.Decide(view)
	c.reportRejection(cluster.Name, &decision)
	if decision.Next == nil {
		decision.Replace = append(decision.Replace, readyForReinit(leadership, view, instances)...)
	}
	c.node.recordDecision(cluster.Name, view, decision)
	if decision.Next == nil {
		c.node.completeRequest(cluster.Name, decision)
	}
	if err := ha.Check(view, decision); err != nil {
		data, _ := json.Marshal(view) // for debug replay; views have no secrets
		c.node.Log.Error("a decision was refused", "error", err, "view", string(data))
		return
	}
	for _, incarnation := range decision.Ask {
		if member := findMember(view.Members, incarnation); member != nil {
			c.requestProbe(ctx, state, member)
		}
	}
	if decision.Again > 0 {
		c.nextRound = min(c.nextRound, decision.Again)
	}
	m.Remember(view, decision)
	if decision.Next == nil && len(decision.Replace) == 0 && len(decision.Events) > 0 {
		c.propose(ctx, cluster.Name, func(ctx context.Context) error {
			return c.node.Proposer.SetInstances(ctx, cluster.Name, nil, nil, decision.Events)
		})
		return
	}
	if decision.Next == nil && len(decision.Replace) == 0 {
		c.advanceRestart(ctx, cluster, instances, view)
		if isIdle(view, decision) {
			delete(c.queue.active, cluster.Name)
		}
		return
	}
	old := leadership
	c.propose(ctx, cluster.Name, func(ctx context.Context) error {
		if decision.Next != nil {
			if err := c.node.Proposer.SetLeadership(ctx, old, *decision.Next, decision.Events); err != nil {
				return err
			}
			c.node.completeRequest(cluster.Name, decision) // not earlier: what was not committed is not begun
		}
		return c.replaceIncarnations(ctx, cluster.Name, decision.Replace)
	})
}

// requestProbe has a member look at the leader by itself, now: after its next heartbeat it could be too late. One look at a time.
func (c *controller) requestProbe(ctx context.Context, state State, m *ha.Member) {
	if host, known := state.Host(m.Host); known && c.isFree("look "+m.Instance) {
		c.propose(ctx, "look "+m.Instance, func(ctx context.Context) error {
			if err := c.node.Peers.Call(ctx, host.API, "look", m.Instance, nil); err != nil {
				c.node.Log.Debug("a member was not asked to look at its leader", "instance", m.Instance, "error", err)
			}
			return nil
		})
	}
}

// reportRejection makes an event of it that something scheduled was refused.
func (c *controller) reportRejection(cluster string, d *ha.Decision) {
	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	if reason := c.node.rejections[cluster]; reason != nil {
		delete(c.node.rejections, cluster)
		d.Events = append(d.Events, model.Event{
			Severity: model.SeverityWarning, Cluster: cluster, Kind: "schedule.refused", Message: "what was scheduled is refused: " + reason.Error(),
		})
	}
}

// propose runs one proposal; the next round follows when it is done.
func (c *controller) propose(ctx context.Context, cluster string, work func(context.Context) error) {
	c.runAsync(ctx, 5*time.Second, cluster, work)
}

// runAsync does work beside the loop, one at a time under a name.
func (c *controller) runAsync(ctx context.Context, limit time.Duration, cluster string, work func(context.Context) error) {
	c.mu.Lock()
	c.busy[cluster] = true
	c.mu.Unlock()
	c.background.Go(func() {
		timeoutCtx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if err := work(timeoutCtx); err != nil && ctx.Err() == nil {
			c.node.Log.Info("a decision was not committed; it is made again", "cluster", cluster, "error", err)
		}
		c.mu.Lock()
		delete(c.busy, cluster)
		c.mu.Unlock()
		notify(c.node.wakeController)
	})
}

// replaceIncarnations gives instances whose data is lost new lives, to be copied anew.
func (c *controller) replaceIncarnations(ctx context.Context, cluster string, incarnations []model.Incarnation) error {
	var put []model.Instance
	var events []model.Event
	for i := range c.node.Store.State().Instances(cluster) {
		if slices.Contains(incarnations, i.Incarnation) {
			old := i.Incarnation
			i.Incarnation, i.Reinit, i.PendingRestart, i.Restart = c.node.NewIncarnation(), false, "", 0 // it begins with all settings in force
			put = append(put, i)
			events = append(events, model.Event{
				Severity: model.SeverityWarning, Cluster: cluster, Instance: i.Name, Host: i.Host, Kind: "instance.replaced",
				Message: i.Name + " is copied anew; the old data directory (life " + string(old) + ") is kept beside",
			})
		}
	}
	if len(put) == 0 {
		return nil
	}
	return c.node.Proposer.SetInstances(ctx, cluster, put, nil, events)
}

// requiredAcks is how many standbys a commit should wait for: those for which none may wait do not count, and
// across data centers only those count that are not in the leader's.
func requiredAcks(state State, cluster model.Cluster, instances []model.Instance, l model.Leadership) int {
	d, wanted := cluster.Spec.Durability, cluster.Spec.Instances
	staying := 0
	for _, i := range instances {
		if i.Desired != model.DesiredRemoved {
			staying++
		}
	}
	primary, center := l.Primary, ""
	if primary == "" {
		primary = l.Rule.Primary
	}
	eligible, moving, remote, centers := 0, 0, 0, map[string]int{}
	for _, i := range instances {
		if i.Incarnation != primary && (i.Desired == model.DesiredRemoved || cluster.Spec.Tags[i.Name].AsyncOnly()) {
			continue
		}
		eligible++
		if staying > wanted && onDrainedHost(state, i) {
			if moving++; i.Incarnation != primary {
				continue // another one is there in its place
			}
		}
		host, _ := state.Host(i.Host)
		centers[host.DataCenter]++
		if i.Incarnation == primary {
			center = host.DataCenter
		}
	}
	for name, count := range centers {
		if name != center {
			remote += count
		}
	}
	if d.AcrossDataCenters && d.Mode == model.Quorum && remote > 0 {
		return (remote + 1) / 2
	}
	eligible -= min(moving, max(0, staying-wanted))
	return d.Acks(min(wanted, eligible+max(0, wanted-staying))) // those that are yet to come are taken for ordinary ones
}

// view gathers what Decide decides on.
func (c *controller) view(
	state State, cluster model.Cluster, instances []model.Instance, l model.Leadership, m *ha.Memory,
) ha.View {
	d := cluster.Spec.Durability
	v := ha.View{
		Declared: ha.Declared{
			Acks: requiredAcks(state, cluster, instances, l), Strict: d.Strict, Across: d.AcrossDataCenters, Mode: d.Mode, ReadFencing: d.ReadFencing,
			Instances: cluster.Spec.Instances, MaximumLag: d.MaximumLag,
		},
		Leadership: l,
		Request:    c.node.requestOf(cluster.Name),
		LeaseAge:   c.node.Observer.leaseAge(cluster.Name, c.electedAt),
		Members:    make([]ha.Member, 0, len(instances)),
	}
	for _, i := range instances {
		host, _ := state.Host(i.Host)
		report, age := c.node.Observer.report(i.Host, i.Name, c.electedAt)
		v.Members = append(v.Members, ha.Member{
			Instance: i.Name, Host: i.Host, DataCenter: host.DataCenter, Incarnation: i.Incarnation, Leaving: i.Desired == model.DesiredRemoved || i.Reinit,
			Report: report, Age: age, Detect: host.DetectionTimeout, Tags: cluster.Spec.Tags[i.Name], Misplaced: !cluster.Spec.Placement.Allows(host.DataCenter),
		})
	}
	m.Complete(&v, c.node.Observer.now(), c.node.Observer.resetAt())
	return v
}

func findMember(members []ha.Member, incarnation model.Incarnation) *ha.Member {
	for i := range members {
		if members[i].Incarnation == incarnation {
			return &members[i]
		}
	}
	return nil
}

// serveView is the struct on which leadership is decided, for pgctl debug view.
func (n *Node) serveView(_ context.Context, _ string, body json.RawMessage) (any, error) {
	var name string
	if err := json.Unmarshal(body, &name); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
	}
	return n.View(name)
}

// Decided is a View and what was decided on it.
type Decided struct {
	View     ha.View     `json:"view"`
	Decision ha.Decision `json:"decision"`
}

// recordDecision keeps the last decision that changed something.
func (n *Node) recordDecision(cluster string, v ha.View, d ha.Decision) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if d.Next != nil || len(d.Replace) > 0 {
		n.decisions[cluster] = Decided{v, d}
	}
}

// View is the last View on which this daemon changed a cluster's leadership, with the decision; before
// the first change, what it would decide on now. Only the Raft leader has one.
func (n *Node) View(name string) (Decided, error) {
	if err := n.requireRaftLeader(); err != nil {
		return Decided{}, err
	}
	n.mu.Lock()
	last, decided := n.decisions[name]
	n.mu.Unlock()
	if decided {
		return last, nil
	}
	state := n.Store.State()
	cluster, ok := state.Cluster(name)
	l, hasLeadership := state.Leadership(name)
	if !ok || !hasLeadership {
		return Decided{}, model.Errorf(model.CodeNotFound, "there is no cluster %q with a leadership", name)
	}
	c := &controller{node: n}
	v := c.view(state, cluster, slices.Collect(state.Instances(name)), l, ha.NewMemory(0))
	return Decided{v, ha.Decide(v)}, nil
}

// hostLoads counts the instances of every host.
func hostLoads(state State) map[string]int {
	loads := map[string]int{}
	for cluster := range state.Clusters() {
		for i := range state.Instances(cluster.Name) {
			loads[i.Host]++
		}
	}
	return loads
}
