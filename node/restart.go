package node

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/rollout"
)

// advanceRestart takes the next step of a rolling restart, provided that the cluster is healthy.
func (c *controller) advanceRestart(ctx context.Context, cluster model.Cluster, instances []model.Instance, v ha.View) {
	l := v.Leadership
	if l.Phase != model.Steady || l.NextRule != nil || !l.Serving || l.Paused || v.Request != nil {
		return
	}
	// If a restart is scheduled for pending settings, they do not trigger one earlier.
	deferred := l.Scheduled != nil && l.Scheduled.Task == model.TaskRestart && l.Scheduled.Pending
	var members []rollout.Member
	for i, m := range v.Members {
		r := m.Report
		requested := instances[i].PendingRestart != ""
		// Pending settings are known only once the spec is applied. If PostgreSQL rejected the spec, an operator can
		// still request a restart.
		current := r.AppliedRevision == cluster.Revision || r.SpecRejected && requested
		serving := m.Incarnation == l.Primary && r.Open || r.Upstream == m.Incarnation.MemberName(l.Epoch)
		members = append(members, rollout.Member{
			Instance:       m.Instance,
			Primary:        m.Incarnation == l.Primary,
			Promotable:     !m.Tags.NoFailover && m.Tags.Delay == 0,
			PendingRestart: len(r.PendingRestart) > 0 && !r.Settings.RestartHeld && !deferred || requested,
			InPlace:        r.RestartInPlace || instances[i].PendingRestart == model.RestartInPlace,
			Healthy:        m.Age <= ha.ContactTimeout && r.State == ha.Running && current && serving,
			Restarting:     instances[i].Restart != r.Restarted,
			Indispensable:  l.Rule.HasStandby(m.Incarnation) && len(l.Rule.Standbys) <= l.Rule.Acks,
			Joining:        joiningRule(v, m),
		})
	}
	switch next := rollout.Decide(members); next.Kind {
	case rollout.Restart:
		if !c.poolersPaused(ctx, cluster, instances, l, next.Instance != primaryName(l, instances)) {
			return
		}
		c.propose(ctx, cluster.Name, func(ctx context.Context) error {
			return c.restart(ctx, instances, next.Instance)
		})
	case rollout.Switchover:
		const reason = "switchover for a rolling restart"
		now := c.node.Clock()
		switch last, tried := c.checkpointAt[cluster.Name]; {
		case !c.isFree(checkpointKey(cluster.Name)): // wait for the running checkpoint
		case tried && now-last < time.Minute: // retry without another checkpoint, which would only generate WAL
			c.requestSwitchover(cluster.Name, reason)
		default:
			c.checkpointAt[cluster.Name] = now
			c.afterCheckpoint(ctx, l, instances, func(err error) {
				if err == nil {
					c.requestSwitchover(cluster.Name, reason)
				}
			})
		}
	case rollout.Nothing:
	}
}

// joiningRule reports whether m is a standby that will enter the sync rule once it has streamed long enough.
func joiningRule(v ha.View, m ha.Member) bool {
	l := v.Leadership
	besidePrimary := slices.ContainsFunc(v.Members, func(p ha.Member) bool {
		return p.Incarnation == l.Primary && p.DataCenter == m.DataCenter
	})
	return m.Incarnation != l.Primary && !l.Rule.HasStandby(m.Incarnation) && !m.Leaving && !m.Tags.AsyncOnly() &&
		!m.Report.DiskFull && !m.Report.ReplayPaused && (!v.Spec.CrossDataCenter || !besidePrimary)
}

// checkpointKey returns the runAsync key of a cluster's checkpoint. It differs from the cluster's own key so
// that a checkpoint does not block failover.
func checkpointKey(cluster string) string { return "checkpoint " + cluster }

// afterCheckpoint runs Node.checkpoint in the background and passes its result to then.
func (c *controller) afterCheckpoint(
	ctx context.Context, l model.Leadership, instances []model.Instance, then func(err error),
) {
	c.runAsync(ctx, requestTimeout, checkpointKey(l.Cluster), func(ctx context.Context) error {
		then(c.node.checkpoint(ctx, l, instances))
		return nil
	})
}

// requestSwitchover queues a switchover. It does nothing if another request is pending; a later round
// retries.
func (c *controller) requestSwitchover(cluster, reason string) {
	c.node.enqueue(cluster, &pendingRequest{request: ha.Request{Reason: reason}, result: make(chan error, 1)})
}

func (c *controller) restart(ctx context.Context, instances []model.Instance, name string) error {
	for _, i := range instances {
		if i.Name != name {
			continue
		}
		reason := "changed parameters require a restart"
		if i.PendingRestart != "" {
			reason = "requested by an operator"
		}
		i.Restart, i.PendingRestart = i.Restart+1, ""
		return c.node.Proposer.SetInstances(ctx, i.Cluster, []model.Instance{i}, nil, []model.Event{{
			Severity: model.SeverityInfo, Cluster: i.Cluster, Instance: i.Name, Host: i.Host, Kind: "instance.restart",
			Message: i.Name + " is restarting: " + reason,
		}})
	}
	return nil
}
