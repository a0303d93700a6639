package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/ha"
)

// controller makes failover and placement decisions on the Raft leader. Its state is discarded when Raft
// leadership is lost, and safety does not depend on it. Maps are keyed by cluster unless noted.
//
// The simulator mirrors the controller in node/ha/sim/controller.go; change both together.
type controller struct {
	node         *Node
	trackers     map[string]*ha.ClusterTracker
	queue        workQueue
	electedAt    time.Duration // observer time at which this server became Raft leader
	nextRound    time.Duration // delay until the next round, at most one tick
	retention    map[string]retentionTimer
	preparations map[string]preparation
	vacating     map[string]vacating
	stepTimers   map[string]stepTimer
	asides       map[string]aside
	drains       map[string]drainPlan     // by host
	unplaced     map[string]shortage      // last reported
	choices      map[string]choice        // proposed since the cluster was last evaluated
	linkTestedAt map[string]time.Duration // by host, for examineInterval
	term         context.Context          // canceled when Raft leadership is lost
	resign       context.CancelFunc
	rooms        roomCache
	primaries    primaryCache
	background   sync.WaitGroup
	drained      sync.Map // the PoolerPause that is in effect, if the disruption may begin

	restartChecks      sync.Map // the last restartCheck of a primary, by instance name
	refusedSwitchovers sync.Map // the last refusedSwitchover

	mu   sync.Mutex
	busy map[string]bool // keys of running background work; see runAsync
}

// retentionTimer measures the retention time that has elapsed since a revision of a deleted cluster was first
// seen.
type retentionTimer struct {
	revision uint64
	start    time.Duration
	proposed time.Duration // elapsed time at the last attempt to commit it
}

func newController(n *Node) *controller {
	term, resign := context.WithCancel(context.Background())
	return &controller{
		node:         n,
		trackers:     map[string]*ha.ClusterTracker{},
		queue:        newWorkQueue(),
		busy:         map[string]bool{},
		linkTestedAt: map[string]time.Duration{},
		term:         term,
		resign:       resign,
		retention:    map[string]retentionTimer{},
		choices:      map[string]choice{},
		stepTimers:   map[string]stepTimer{},
		asides:       map[string]aside{},
		drains:       map[string]drainPlan{},
		unplaced:     map[string]shortage{},
		vacating:     map[string]vacating{},
		preparations: map[string]preparation{},
		electedAt:    n.Observer.now(),
	}
}

// runController runs on every server. It drives the Observer's clock, watches the hosts and, while this server is
// the Raft leader, runs controller rounds.
func (n *Node) runController(ctx context.Context) {
	var c *controller
	interval := time.Duration(ha.TickInterval) // followers tick less often; they only keep report ages current
	for next := time.Duration(0); sleep(ctx, min(next, n.untilNext(interval)), n.wakeController); {
		n.controllerLiveness.checkIn()
		n.Observer.tick(n.Clock())

		leads := n.Quorum.IsLeader()
		interval = ha.HeartbeatInterval
		if leads {
			interval = ha.TickInterval
		}
		next = interval
		n.Observer.setTickInterval(interval)

		switch {
		case leads && c == nil:
			n.Observer.becomeLeader()
			c = newController(n)
			n.Log.Info("became Raft leader; starting failover controller")
		case !leads && c != nil:
			n.controllerLiveness.suspend() // pending proposals may take a while to fail
			c.resign()
			c.background.Wait()
			n.failRequests()
			n.waiting.Clear()
			c = nil
		}

		n.reconcileVoters(ctx, leads)
		nextInquiry := n.watchHosts(ctx)
		if c != nil {
			c.nextRound = min(nextInquiry, ha.TickInterval)
			c.round(ctx)
			c.retestLinks(ctx)
			c.serveViews()
			next = c.nextRound
		}
	}

	if c != nil {
		c.background.Wait()
	}
	n.background.Wait()
}

// isFree reports whether no background work is running under key.
func (c *controller) isFree(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.busy[key]
}

// evaluate decides the next change for one cluster. It proposes the change in the background so that a slow
// commit does not delay other clusters.
func (c *controller) evaluate(ctx context.Context, state State, cluster model.Cluster) {
	leadership, hasLeadership := state.Leadership(cluster.Name)
	c.queue.active[cluster.Name] = true // cleared below if there is nothing to do
	delete(c.choices, cluster.Name)
	var decision ha.Decision
	defer c.node.recordWait(cluster.Name, &decision)
	c.queue.notePhase(cluster.Name, leadership.Phase, c.node.Clock())

	if cluster.Status.Upgrade.In(model.UpgradeStopping) && cluster.Deleted == nil {
		return // the upgrade is given up if the primary fails meanwhile
	}

	instances := slices.Collect(state.Instances(cluster.Name))
	if plan := c.assign(ctx, state, cluster, instances, leadership, hasLeadership); plan != nil {
		c.propose(ctx, cluster.Name, plan)
		return
	}
	if !hasLeadership || cluster.Deleted != nil || cluster.IsHalted() {
		c.abandonRollout(ctx, state, cluster.Name)
		if cluster.Deleted != nil && cluster.Deleted.Keep > time.Minute { // the sweep notices the end of that
			delete(c.queue.active, cluster.Name)
		}
		return
	}

	tracker := c.tracker(cluster.Name)
	if c.runScheduled(ctx, cluster.Name, leadership, instances) {
		return
	}
	if leadership.Phase == model.Following {
		c.evaluateStandby(ctx, state, cluster, instances, c.view(state, cluster, instances, leadership, tracker))
		return
	}

	view, decision := c.decideWithPause(ctx, cluster, instances, c.view(state, cluster, instances, leadership, tracker))
	c.reportRejection(cluster.Name, &decision)
	if decision.Next == nil {
		decision.Replace = append(decision.Replace, readyForReinit(leadership, view, instances)...)
	}
	c.node.recordDecision(cluster.Name, view, decision)
	if decision.Next == nil {
		c.node.completeRequest(cluster.Name, decision)
	}

	if err := ha.Check(view, decision); err != nil {
		data, _ := json.Marshal(view) // for pgctl system debug replay; views contain no secrets
		c.node.Log.Error("failover decision failed the safety check and was discarded",
			"error", err, "view", string(data))
		return
	}

	c.callStandbys(ctx, state, view, decision)
	tracker.RecordDecision(view, decision)
	c.node.Observer.recordDecision(&view, &decision)
	c.recordChoice(view, decision)

	if decision.Next == nil && len(decision.Replace) == 0 && len(decision.Events) > 0 {
		c.propose(ctx, cluster.Name, func(ctx context.Context) error {
			return c.node.Proposer.SetInstances(ctx, cluster.Name, nil, nil, decision.Events)
		})
		return
	}
	if decision.Next == nil && len(decision.Replace) == 0 {
		retry := c.advanceRestart(ctx, state, cluster, instances, view)
		if !retry && isIdle(view, decision) && c.isFree(pauseKey(cluster.Name)) {
			delete(c.queue.active, cluster.Name)
		}
		return
	}

	c.propose(ctx, cluster.Name, func(ctx context.Context) error { return c.commitDecision(ctx, leadership, decision) })
}

// commitDecision commits a decision that is based on old.
func (c *controller) commitDecision(ctx context.Context, old model.Leadership, decision ha.Decision) error {
	if decision.Next != nil {
		if err := c.node.Proposer.SetLeadership(ctx, old, *decision.Next, decision.Events); err != nil {
			return err
		}
		c.node.completeRequest(old.Cluster, decision) // report success only after the commit
	}
	return c.replaceIncarnations(ctx, old.Cluster, decision.Replace)
}

// tracker returns the cluster's tracker, which it creates on first use.
func (c *controller) tracker(cluster string) *ha.ClusterTracker {
	if c.trackers[cluster] == nil {
		c.trackers[cluster] = ha.NewClusterTracker(c.node.Observer.now())
	}
	return c.trackers[cluster]
}

// callStandbys makes the requests of decision that go to hosts directly.
func (c *controller) callStandbys(ctx context.Context, state State, view ha.View, decision ha.Decision) {
	for _, incarnation := range decision.Probers {
		if member := findMember(view.Members, incarnation); member != nil {
			c.requestProbe(ctx, state, member)
		}
	}
	if decision.TestLink != "" {
		c.testLink(ctx, decision.TestLink, view.Leadership.Cluster)
	} else if view.Leadership.Phase == model.Steady && decision.Next == nil {
		c.examineStalledStandbys(ctx, &view)
	}
	for _, incarnation := range decision.Resume {
		c.requestResume(ctx, state, findMember(view.Members, incarnation))
	}
}

// requestProbe asks a standby to probe the primary. It calls the host directly, because waiting for the next
// heartbeat could be too late. At most one probe per standby is in flight.
func (c *controller) requestProbe(ctx context.Context, state State, m *ha.Member) {
	if host, known := state.Host(m.Host); known && c.isFree("probe "+m.Instance) {
		c.propose(ctx, "probe "+m.Instance, func(ctx context.Context) error {
			if err := c.node.Peers.Call(ctx, host.API, "probe", m.Instance, nil); err != nil {
				c.node.Log.Debug("failed to request a probe of the primary", "instance", m.Instance, "error", err)
			}
			return nil
		})
	}
}

// requestResume asks a standby to resume WAL replay, at most once a second.
func (c *controller) requestResume(ctx context.Context, state State, m *ha.Member) {
	if host, known := state.Host(m.Host); known && c.isFree("resume "+m.Instance) {
		c.propose(ctx, "resume "+m.Instance, func(ctx context.Context) error {
			if err := c.node.Peers.Call(ctx, host.API, "resume-replay", m.Instance, nil); err != nil {
				c.node.Log.Info("failed to resume WAL replay; will retry", "instance", m.Instance, "error", err)
			}
			sleep(ctx, time.Second, nil)
			return nil
		})
	}
}

// reportRejection adds an event to d if a scheduled request for the cluster was rejected.
func (c *controller) reportRejection(cluster string, d *ha.Decision) {
	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	if reason := c.node.rejections[cluster]; reason != nil {
		delete(c.node.rejections, cluster)
		d.Events = append(d.Events, model.Event{
			Severity: model.SeverityWarning,
			Cluster:  cluster,
			Kind:     model.EventScheduleRefused,
			Message:  "scheduled operation was rejected: " + reason.Error(),
		})
	}
}

// proposalTimeout bounds the commit of one proposal.
const proposalTimeout = 5 * time.Second

// proposal commits one change to the store.
type proposal func(context.Context) error

// propose runs p in the background under key.
func (c *controller) propose(ctx context.Context, key string, p proposal) {
	c.runAsync(ctx, proposalTimeout, key, p)
}

// runAsync runs work in the background and triggers a round when it is done. The key, usually a cluster name, is busy
// until then; callers check isFree first.
func (c *controller) runAsync(ctx context.Context, limit time.Duration, key string, work func(context.Context) error) {
	c.mu.Lock()
	c.busy[key] = true
	c.mu.Unlock()

	c.background.Go(func() {
		timeoutCtx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		if err := work(timeoutCtx); err != nil && ctx.Err() == nil {
			c.node.Log.Info("failed to commit decision; will retry", "cluster", key, "error", err)
		}

		c.mu.Lock()
		delete(c.busy, key)
		c.mu.Unlock()
		notify(c.node.wakeController)
	})
}

// inquire is runAsync for work that only asks other hosts. It is canceled when Raft leadership is lost, so that it
// cannot delay this server's next controller.
func (c *controller) inquire(ctx context.Context, limit time.Duration, key string, ask func(context.Context)) {
	c.runAsync(ctx, limit, key, func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.term, cancel)()
		ask(ctx)
		return nil
	})
}

// replaceIncarnations assigns new incarnations in place of the given ones, which reinitializes their
// instances.
func (c *controller) replaceIncarnations(ctx context.Context, cluster string, incarnations []model.Incarnation) error {
	var put []model.Instance
	var events []model.Event
	for i := range c.node.Store.State().Instances(cluster) {
		if slices.Contains(incarnations, i.Incarnation) {
			old := i.Incarnation
			i.Incarnation = c.node.NewIncarnation()
			i.Reinit = false
			i.PendingRestart = "" // a new clone starts with the current settings
			i.Restart = 0
			put = append(put, i)
			fate := "is kept"
			if stored, _ := c.node.Store.State().Cluster(cluster); stored.Status.Restore.Rewrites(old) {
				fate = "goes to the restore"
			}
			events = append(events, model.Event{
				Severity: model.SeverityWarning,
				Cluster:  cluster,
				Instance: i.Name,
				Host:     i.Host,
				Kind:     model.EventInstanceReplaced,
				Message: fmt.Sprintf("%s is being reinitialized; the old data directory (incarnation %s) %s",
					i.Name, old, fate),
			})
		}
	}

	if len(put) == 0 {
		return nil
	}
	return c.node.Proposer.SetInstances(ctx, cluster, put, nil, events)
}

// view builds the input of ha.Decide.
func (c *controller) view(
	state State, cluster model.Cluster, instances []model.Instance, l model.Leadership, tracker *ha.ClusterTracker,
) ha.View {
	d := cluster.Spec.Durability
	v := ha.View{
		Spec: ha.Spec{
			Acks:            requiredAcks(state, cluster, instances, l),
			Strict:          d.Strict,
			Floor:           hasFloor(state, &cluster, instances),
			CrossDataCenter: d.AcrossDataCenters,
			Mode:            d.Mode,
			ReadFencing:     d.ReadFencing,
			Instances:       cluster.Spec.Instances,
			MaximumLag:      d.MaximumLag,
			LogicalSlots:    len(cluster.Status.Data.LogicalSlots),
			OnTrial:         cluster.Status.OwnerChange.In(model.StepStart),
		},
		Leadership:   l,
		Request:      c.node.requestOf(cluster.Name),
		LeaseAge:     c.node.Observer.leaseAge(cluster.Name, c.electedAt),
		Outage:       c.node.Observer.outage(instances),
		Members:      make([]ha.Member, 0, len(instances)),
		MassFailover: c.node.Clock() < c.queue.massFailoverUntil,
	}

	evacuated := placement.EvacuatedDataCenter.Get(state.SettingValue)
	usesList := !names.HasStableAddress(&cluster, state.SettingValue)
	for _, i := range instances {
		host, _ := state.Host(i.Host)
		misplaced := !cluster.Spec.Placement.Allows(host.DataCenter)
		seniority := 0
		if usesList && !misplaced && !isMoving(state, i) {
			seniority = i.Seniority(&l, instances)
		}
		report, age := c.node.Observer.report(i.Host, i.Name, c.electedAt)
		v.Members = append(v.Members, ha.Member{
			Instance:    i.Name,
			Host:        i.Host,
			DataCenter:  host.DataCenter,
			Incarnation: i.Incarnation,
			Leaving:     i.Desired == model.DesiredRemoved || i.Reinit || c.isAboutToStop(&i, &host, &l),
			Report:      report,
			Age:         age,
			HostStatus:  c.node.Observer.Host(i.Host),
			Tags:        cluster.Spec.Tags[i.Name],
			Damaged:     i.Damaged(),
			Misplaced:   misplaced,
			Seniority:   seniority,
			Preference:  placement.Preference(cluster.Spec.Placement, evacuated, host.DataCenter),
		})
	}

	c.countPrimaries(state, &v)
	tracker.Observe(&v, c.node.Observer.now())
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

// DecisionRecord pairs a failover decision with its input, as shown by pgctl system debug view.
type DecisionRecord struct {
	View     ha.View     `json:"view"`
	Decision ha.Decision `json:"decision"`
}

// recordDecision remembers d if it changes the Leadership or replaces an incarnation.
func (n *Node) recordDecision(cluster string, v ha.View, d ha.Decision) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if d.Next != nil || len(d.Replace) > 0 {
		n.decisions[cluster] = DecisionRecord{v, d}
	}
}

func (n *Node) recordWait(cluster string, d *ha.Decision) {
	if d.Waiting == "" {
		n.waiting.Delete(cluster)
	} else {
		n.waiting.Store(cluster, d.Waiting)
	}
}

// Waiting returns the ha.Decision.Waiting of the controller's last look at a cluster. It returns "" unless this server
// is the Raft leader.
func (n *Node) Waiting(cluster string) string {
	found, _ := n.waiting.Load(cluster)
	reason, _ := found.(string)
	return reason
}

// View returns the last decision with which this daemon changed the named cluster or, if there is none, the
// decision it would make now. It fails with model.CodeUnavailable unless this server is the Raft leader.
func (n *Node) View(name string) (DecisionRecord, error) {
	if err := n.requireRaftLeader(); err != nil {
		return DecisionRecord{}, err
	}

	n.mu.Lock()
	last, decided := n.decisions[name]
	n.mu.Unlock()
	if decided {
		return last, nil
	}

	v, ok := n.CurrentView(name)
	if !ok {
		return DecisionRecord{}, model.Errorf(model.CodeNotFound, "cluster %q does not exist or is not initialized yet", name)
	}
	return DecisionRecord{v, ha.Decide(v)}, nil
}

// CurrentView returns the input of ha.Decide from this server's heartbeats, without what depends on earlier ones. It
// returns false if the cluster does not exist or is not initialized.
func (n *Node) CurrentView(name string) (ha.View, bool) {
	state := n.Store.State()
	cluster, ok := state.Cluster(name)
	l, hasLeadership := state.Leadership(name)
	if !ok || !hasLeadership {
		return ha.View{}, false
	}

	c := &controller{node: n}
	return c.view(state, cluster, slices.Collect(state.Instances(name)), l, ha.NewClusterTracker(n.Observer.now())), true
}
