package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/rollout"
)

// A rolling restart takes no step until the store has it as a running model.Rollout. That requires an open maintenance
// window, a free worker and its turn on each of its hosts. The record lets it finish after the window has closed or the
// Raft leader has changed.
// Nothing here is consulted for a failover or a repair.

// rolloutKey is the runAsync key of all changes to rollouts. They are proposed one at a time, so that waiting
// clusters do not all compete for a free worker.
const rolloutKey = "planned work"

// stepTimer measures how long a running rollout has taken no step. A new Raft leader restarts it.
type stepTimer struct {
	position rolloutPosition
	since    time.Duration // node clock
}

// rolloutPosition changes with every step of a rolling restart.
type rolloutPosition struct {
	started  int64 // Unix time in nanoseconds
	restarts uint64
	primary  model.Incarnation
}

// admitRestart reports whether a rolling restart may take its next step. If it may begin, admitRestart starts to
// record that, and retry asks for another evaluation in the next round.
func (c *controller) admitRestart(
	ctx context.Context, state State, cluster *model.Cluster, causes model.RestartCauses,
) (admitted, retry bool) {
	m := state.Maintenance()
	now := c.node.WallClock()
	r := m.Rollout(cluster.Name, model.WorkRestart)
	switch {
	case m.RestartWait(cluster, causes, now) != nil:
		return false, false
	case r.Running:
		return true, false
	case causes.Requested:
		m.Workers = 0
	}

	c.setRollout(ctx, r, rollout.Begin(r, cluster, causes.Changes(cluster), now), m.Workers)
	return false, true
}

// recordRestart starts the operation for a restart that has none, because changed parameters have caused it or an
// earlier attempt has failed. The restart does not wait for the record.
func (c *controller) recordRestart(ctx context.Context, cluster string) {
	coversRestart := func(op model.Operation) bool {
		return op.Active() &&
			((op.Kind == model.OpRestart && !op.Scheduled()) || model.OpRestart.During(op.Kind) == model.AdmitNever)
	}
	key := "operation " + cluster
	if !c.isFree(key) || slices.ContainsFunc(c.node.Store.State().Operations(cluster), coversRestart) {
		return
	}

	c.propose(ctx, key, func(ctx context.Context) error {
		return c.node.Proposer.StartOperation(ctx, model.Operation{Cluster: cluster, Kind: model.OpRestart})
	})
}

// reviewRollout records the end or failure of a cluster's rollout. It reports whether there is such a change.
func (c *controller) reviewRollout(
	ctx context.Context, state State, cluster *model.Cluster, instances []model.Instance, v ha.View, plan restartPlan,
) bool {
	r, stored := state.Rollout(cluster.Name, model.WorkRestart)
	if !stored {
		delete(c.stepTimers, cluster.Name)
		return false
	}

	l := v.Leadership
	now := c.node.Clock()
	position := rolloutPosition{r.Started.UnixNano(), CountDisruptions(l, instances).Restarts, l.Rule.Primary}
	if c.stepTimers[cluster.Name].position != position {
		c.stepTimers[cluster.Name] = stepTimer{position, now}
	}

	p := rollout.Progress{
		Cluster:  cluster,
		Changes:  plan.causes.Changes(cluster),
		Obstacle: plan.obstacle(v),
		Refusal:  plan.refusal,
		Idle:     now - c.stepTimers[cluster.Name].since,
		Leaving: slices.ContainsFunc(instances, func(i model.Instance) bool {
			return i.Incarnation == l.Primary && isMoving(state, i)
		}),
	}
	for _, m := range v.Members {
		if text := cmp.Or(m.Report.LastError, m.Report.Failure); text != "" {
			p.Error = m.Instance + ": " + text
		}
	}

	next, changed := rollout.Review(r, p)
	if changed {
		c.setRollout(ctx, r, next, 0)
	}
	return changed
}

// abandonRollout ends the rolling restart of a cluster that is stopped for a restore. That can wait indefinitely for a
// host, and must not occupy a worker. The next start applies everything.
func (c *controller) abandonRollout(ctx context.Context, state State, cluster string) {
	if r, _ := state.Rollout(cluster, model.WorkRestart); r.Running {
		next := r
		next.Running = false
		next.Now = false
		c.setRollout(ctx, r, next, 0)
	}
}

// setRollout proposes next in place of old, unless another change to a rollout is in progress.
func (c *controller) setRollout(ctx context.Context, old, next model.Rollout, workers int) {
	if !c.isFree(rolloutKey) {
		return
	}

	var events []model.Event
	event := func(severity model.Severity, kind model.EventKind, message string) {
		events = append(events, model.Event{Severity: severity, Cluster: next.Cluster, Kind: kind, Message: message})
	}
	switch {
	case next.Running && !old.Running:
		event(model.SeverityInfo, model.EventRolloutStarted, "starting a rolling restart")
	case next.Failure != "" && next.Failure != old.Failure:
		event(model.SeverityError, model.EventRolloutFailed,
			"the rolling restart failed, and the same change is held back in other clusters: "+next.Failure)
	case next.Failure == "" && old.Running && !next.Running:
		event(model.SeverityInfo, model.EventRolloutFinished, "the rolling restart has finished")
	}

	c.propose(ctx, rolloutKey, func(ctx context.Context) error {
		return c.node.Proposer.SetRollout(ctx, next, workers, events)
	})
}

// waitsForWindow reports whether the switchover with which a primary leaves its host must wait.
func (c *controller) waitsForWindow(state State, cluster *model.Cluster) bool {
	return state.Maintenance().SwitchoverWait(cluster, c.node.WallClock()) != nil
}

// startPending waives the window for one kind of work or, if only is empty, for all that is pending.
func (n *Node) startPending(ctx context.Context, name string, only model.Work) error {
	c, _ := n.Store.State().Cluster(name)
	if only != model.WorkRestart && c.UpgradePending() && c.Status.Upgrade.Active() {
		if err := n.waiveWindow(ctx, name, model.WorkUpgrade); err != nil {
			return err
		}
	}
	if only == model.WorkUpgrade {
		return nil
	}
	return n.waiveWindow(ctx, name, model.WorkRestart)
}

// waiveWindow lets the pending work of a cluster begin outside its maintenance window. The controller withdraws the
// waiver once nothing is pending, so the work must be recorded first.
func (n *Node) waiveWindow(ctx context.Context, name string, work model.Work) (err error) {
	for range 3 { // the controller may change the rollout meanwhile
		state := n.Store.State()
		cluster, _ := state.Cluster(name)
		m := state.Maintenance()
		r := m.Rollout(name, work)
		if len(m.Windows(&cluster)) == 0 || r.Now {
			return nil
		}

		r.Now = true
		err = n.Proposer.SetRollout(ctx, r, 0, []model.Event{{
			Severity: model.SeverityInfo,
			Cluster:  name,
			Kind:     model.EventWindowWaived,
			Message:  "pending work may begin outside the maintenance window, as requested by an operator",
		}})
		if model.CodeOf(err) != model.CodeConflict {
			break
		}
	}
	return err
}

// dismissFailures releases the clusters that the failed rollouts of a cluster hold back.
func (n *Node) dismissFailures(ctx context.Context, name string) error {
	err := error(model.Errorf(model.CodeConflict, "no rollout has failed in cluster %s", name).
		WithHint("name the cluster that pgctl operation list --planned shows as failed"))
	for _, r := range n.Store.State().Maintenance().Rollouts {
		if r.Cluster != name || r.Failure == "" {
			continue
		}

		r.Failure = ""
		r.Dismissed = true
		err = n.Proposer.SetRollout(ctx, r, 0, []model.Event{{
			Severity: model.SeverityInfo,
			Cluster:  name,
			Kind:     model.EventRolloutContinued,
			Message:  "an operator dismissed the failed " + string(r.Work) + "; other clusters continue",
		}})
		if err != nil {
			break
		}
	}
	return err
}
