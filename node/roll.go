package node

import (
	"context"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/rollout"
)

// advanceRestart restarts what waits for a restart, one server at a time, while the cluster is well.
func (c *controller) advanceRestart(ctx context.Context, cluster model.Cluster, instances []model.Instance, v ha.View) {
	l := v.Leadership
	if l.Phase != model.Steady || l.NextRule != nil || !l.Serving || l.Paused || v.Request != nil {
		return
	}
	deferred := l.Scheduled != nil && l.Scheduled.Task == model.TaskRestart && l.Scheduled.Pending // then settings wait for that
	var members []rollout.Member
	for i, m := range v.Members {
		r := m.Report
		members = append(members, rollout.Member{
			Instance: m.Instance, Primary: m.Incarnation == l.Primary, Promotable: !m.Tags.NoFailover && m.Tags.Delay == 0, PendingRestart: len(r.Pending) > 0 && !deferred || instances[i].PendingRestart != "",
			InPlace: r.InPlace || instances[i].PendingRestart == model.RestartInPlace,
			Healthy: m.Age <= ha.Fresh && r.State == ha.Running &&
				(r.Applied == cluster.Revision || r.Refuses && instances[i].PendingRestart != "") && // it says what it waits for, or somebody says to try again
				(m.Incarnation == l.Primary && r.Open || r.Upstream == m.Incarnation.MemberName(l.Epoch)),
			Restarting: instances[i].Restart != r.Restarted,
		})
	}
	switch next := rollout.Decide(members); next.Kind {
	case rollout.Restart:
		c.propose(ctx, cluster.Name, func(ctx context.Context) error { return c.restart(ctx, instances, next.Instance) })
	case rollout.Switchover:
		const reason = "the rolling restart goes on with a switchover"
		now := c.node.Clock()
		switch last, tried := c.checkpointAt[cluster.Name]; {
		case !c.isFree(checkpointKey(cluster.Name)): // it is being made
		case tried && now-last < time.Minute: // or it was refused: another one would only add to the log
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

// checkpointKey is the name under which a cluster's leader makes a checkpoint, beside the decisions about the cluster.
func checkpointKey(cluster string) string { return "checkpoint " + cluster }

// afterCheckpoint does something when the leader has written what it can, so that its stop is short. That leader may fail
// meanwhile, and then is told.
func (c *controller) afterCheckpoint(ctx context.Context, l model.Leadership, instances []model.Instance, then func(err error)) {
	c.runAsync(ctx, requestTimeout, checkpointKey(l.Cluster), func(ctx context.Context) error {
		then(c.node.checkpoint(ctx, l, instances))
		return nil
	})
}

// requestSwitchover has another instance lead, unless an order about the cluster is being taken up: it is asked for again.
func (c *controller) requestSwitchover(cluster, reason string) {
	c.node.enqueue(cluster, &pendingRequest{request: ha.Request{Why: reason}, result: make(chan error, 1)})
}

func (c *controller) restart(ctx context.Context, instances []model.Instance, name string) error {
	for _, i := range instances {
		if i.Name != name {
			continue
		}
		reason := "settings wait for it"
		if i.PendingRestart != "" {
			reason = "an operator ordered it"
		}
		i.Restart, i.PendingRestart = i.Restart+1, ""
		return c.node.Proposer.SetInstances(ctx, i.Cluster, []model.Instance{i}, nil, []model.Event{{
			Severity: model.SeverityInfo, Cluster: i.Cluster, Instance: i.Name, Host: i.Host, Kind: "instance.restart",
			Message: i.Name + " restarts: " + reason,
		}})
	}
	return nil
}
