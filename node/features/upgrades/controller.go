package upgrades

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	pollInterval         = 250 * time.Millisecond
	downPollInterval     = 10 * time.Millisecond // while the cluster is down
	waitingPollInterval  = 2 * time.Second       // for the maintenance window
	progressInterval     = 3 * time.Second       // limits the Raft writes of a running step
	probeTimeout         = time.Second
	errorDelay           = time.Second
	runningCheckInterval = time.Second
)

// Controller is the leader controller that advances upgrades. All fields are required.
type Controller struct {
	Store          *raftstore.Store
	Node           *node.Node
	Peers          *peer.Client
	LiveStatus     func(cluster string) []api.LiveStatus
	NewIncarnation func() model.Incarnation
	Log            *slog.Logger
}

// Run works until ctx is done. Each active upgrade has a goroutine, so that none waits for another.
func (c *Controller) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	var running sync.Map
	for ctx.Err() == nil {
		state, timeout := c.Store.State(), time.Hour
		for cluster := range state.Clusters() {
			if !cluster.Upgrade.Active() || cluster.Deleted != nil {
				continue
			}
			if _, found := running.LoadOrStore(cluster.Name, true); found {
				timeout = runningCheckInterval // it may be about to end
				continue
			}
			wg.Go(func() {
				defer running.Delete(cluster.Name)
				c.drive(ctx, cluster.Name)
			})
		}
		waitCtx, cancel := context.WithTimeout(ctx, timeout)
		_, _ = c.Store.Wait(waitCtx, state.Index(), raftstore.ClustersTopic) // a timeout starts the next scan
		cancel()
	}
	return nil
}

// drive advances the upgrade of one cluster for as long as it is active.
func (c *Controller) drive(ctx context.Context, name string) {
	var step uint64
	var stepSince, writtenAt time.Duration
	for delay, began := time.Duration(0), clock.SinceBoot(); clock.Sleep(ctx, delay) == nil; {
		state := c.Store.State()
		cluster, _ := state.Cluster(name)
		u := cluster.Upgrade
		if !u.Active() || cluster.Deleted != nil {
			return
		}
		if u.Step != step {
			step, stepSince = u.Step, clock.SinceBoot()
		}
		v := c.view(state, cluster, clock.SinceBoot()-began)
		v.stepAge = clock.SinceBoot() - stepSince
		c.probe(ctx, v)
		m := decide(v)
		delay = pollInterval
		if u.Exclusive() {
			delay = downPollInterval
		} else if u.In(model.UpgradeWaiting) {
			delay = waitingPollInterval
		}
		advances := m.next.Phase != u.Phase || m.next.Instance != u.Instance || m.next.Epoch != u.Epoch
		recent := clock.SinceBoot()-writtenAt < progressInterval
		if !advances && !m.release && (recent || reflect.DeepEqual(m.next, *u)) {
			continue
		}
		err := c.commit(ctx, v, m)
		if writtenAt = clock.SinceBoot(); advances {
			delay = downPollInterval
		}
		if err != nil && ctx.Err() == nil && model.CodeOf(err) != model.CodeConflict {
			c.Log.Warn("failed to advance an upgrade; will retry", "cluster", name, "error", err)
			delay = errorDelay
		}
	}
}

// view collects what the Raft leader knows. A host that it has never heard counts as silent for observing.
func (c *Controller) view(state *raftstore.State, cluster model.Cluster, observing time.Duration) *view {
	v := &view{cluster: cluster}
	v.leadership, _ = state.Leadership(cluster.Name)
	maintenance, now := state.Maintenance(), time.Now()
	rollout := maintenance.UpgradeRollout(cluster.Name)
	if wait := maintenance.Wait(&cluster, rollout, now); wait != nil {
		v.wait = "it " + wait.Message
	}
	v.hasWorker = rollout.Running
	v.admission = raftstore.PutRollout{Rollout: rollout.Start(now), Workers: maintenance.Workers}
	ages, live := c.Node.Observer.HeartbeatAges(), c.LiveStatus(cluster.Name)
	plain := cluster
	plain.Upgrade = nil
	health := api.HealthView{Cluster: &plain, Leadership: &v.leadership, Live: live, Maintenance: maintenance, Now: now}
	for i := range state.Instances(cluster.Name) {
		m := member{Instance: i, silence: observing}
		m.host, _ = state.Host(i.Host)
		if age, heard := ages[i.Host]; heard {
			m.silence = age
		}
		if n := slices.IndexFunc(live, func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation }); n >= 0 {
			m.live = live[n].Current()
		}
		v.members, health.Instances = append(v.members, m), append(health.Instances, &i)
	}
	if status := api.Health(health); status.Health != api.LevelHealthy && status.Health != api.LevelStopped {
		v.unhealthy = status.Summary
	}
	return v
}

// probe asks the instance that has work to do and, once that is done, the others. In that order, a standby's answer
// covers the primary's shutdown.
func (c *Controller) probe(ctx context.Context, v *view) {
	u := v.cluster.Upgrade
	ask := func(i *member) {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		var p Probe
		request := ProbeRequest{Instance: i.Name, Incarnation: i.Incarnation, Step: u.Step}
		if i.silence <= ha.MinDetectionTimeout && c.Peers.Call(ctx, i.host.API, MethodProbe, request, &p) == nil {
			i.probe = &p
		}
	}
	worker := v.member(u.Instance)
	if worker == nil || u.In(model.UpgradeConverting) {
		return
	}
	if ask(worker); worker.probe == nil || !worker.probe.Done && !worker.probe.Stopped {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for n := range v.members {
		if i := &v.members[n]; i != worker {
			wg.Go(func() { ask(i) })
		}
	}
}

func (c *Controller) commit(ctx context.Context, v *view, m move) error {
	var instances []model.Instance
	for _, i := range v.members {
		instances = append(instances, i.Instance)
	}
	if m.next.In(model.UpgradeStopping) && !v.cluster.Upgrade.Exclusive() {
		if err := c.Node.PrepareOutage(ctx, v.cluster, instances, v.leadership); err != nil {
			return err
		}
	}
	_, err := c.Store.Apply(ctx, commands(v, m, c.NewIncarnation)...)
	return err
}

// commands returns the store commands that carry out m.
func commands(v *view, m move, newIncarnation func() model.Incarnation) []raftstore.Command {
	name := v.cluster.Name
	if m.release {
		return []raftstore.Command{raftstore.EndRollout{Cluster: name, Work: model.WorkUpgrade, Failure: m.next.Error}}
	}
	set := raftstore.SetUpgrade{
		Cluster: name, Upgrade: m.next, Expect: v.cluster.Revision, Leadership: raftstore.ExpectLeadership(v.leadership),
	}
	if m.next.In(model.UpgradeConverting) && v.cluster.Upgrade.In(model.UpgradeStopping) {
		set.Complete, set.Incarnations = m.complete, map[string]model.Incarnation{}
		for _, i := range v.members {
			set.Incarnations[i.Name] = newIncarnation()
		}
	}
	all := []raftstore.Command{set}
	if m.next.In(model.UpgradeStopping) && !v.cluster.Upgrade.Exclusive() {
		all = append(all, v.admission)
	}
	if len(m.discard) > 0 {
		all = append(all, raftstore.DiscardData{Cluster: name, Incarnations: m.discard})
	}
	if m.event.Cluster = name; m.event.Kind != "" {
		all = append(all, raftstore.RecordEvents{Events: []model.Event{m.event}})
	}
	return all
}
