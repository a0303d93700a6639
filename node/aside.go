package node

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/rollout"
)

// A standby leaves the sync rule before it restarts, so that neither a commit nor an election waits for it, and its
// absence is not taken for a failure. To the protocol it is ha.Member.Leaving for that time. Only the Raft leader's
// memory says so: under a new leader it joins the rule again, and steps aside anew.

const (
	// asideTime is how long a standby stays out of the rule while its restart is held up.
	asideTime = time.Second
	// rejoinPatience is how long a rolling restart waits for a restarted standby to be synchronous again.
	rejoinPatience = 20 * time.Second
)

// aside is the standby of a cluster that has stepped aside for its restart.
type aside struct {
	incarnation model.Incarnation
	restart     uint64        // its model.Instance.Restart at that time
	until       time.Duration // node clock
	// returning is set by followAside, and not by the clock: on a busy leader, two evaluations can be far apart.
	returning bool
}

// isAboutToStop reports whether pgctl is about to stop a standby, for a restart or for a reboot of its host.
func (c *controller) isAboutToStop(i *model.Instance, host *model.Host, l *model.Leadership) bool {
	a := c.asides[i.Cluster]
	restarts := a.incarnation == i.Incarnation && !a.returning
	return (c.node.isAboutToReboot(host) || restarts) && i.Incarnation != l.Primary
}

// stepAside reports whether the next step of a rolling restart must wait until its standby has left the sync rule.
func (c *controller) stepAside(plan restartPlan, instances []model.Instance, v ha.View, next rollout.Step) bool {
	at := slices.IndexFunc(instances, func(i model.Instance) bool { return i.Name == next.Instance })
	if next.Kind != rollout.Restart || plan.members[at].Primary {
		return false
	}
	if v.Spec.Strict && plan.members[at].Indispensable { // the rule may not be lowered
		return false
	}

	i := instances[at]
	inRule := v.Leadership.Rule.HasStandby(i.Incarnation)
	if inRule || c.asides[i.Cluster].incarnation == i.Incarnation {
		c.asides[i.Cluster] = aside{incarnation: i.Incarnation, restart: i.Restart, until: c.node.Clock() + asideTime}
	}
	return inRule
}

// followAside keeps a standby out of the sync rule until it has restarted. In plan, it then counts as restarting until
// it is back in the rule, so that the cluster is as durable as before when the next step begins or the restart ends.
func (c *controller) followAside(plan restartPlan, instances []model.Instance, v ha.View) {
	l := &v.Leadership
	a, exists := c.asides[l.Cluster]
	at := slices.IndexFunc(instances, func(i model.Instance) bool { return i.Incarnation == a.incarnation })
	if !exists {
		return
	}

	now := c.node.Clock()
	switch {
	case at < 0 || a.incarnation == l.Primary || now > a.until+rejoinPatience:
		delete(c.asides, l.Cluster)
	case plan.members[at].Restarting || (l.NextRule != nil && instances[at].Restart == a.restart):
		a.until = now + asideTime
		c.asides[l.Cluster] = a
	case instances[at].Restart == a.restart:
		a.returning = now >= a.until
		c.asides[l.Cluster] = a
	case l.Rule.HasStandby(a.incarnation):
		delete(c.asides, l.Cluster)
	default:
		a.returning = true
		c.asides[l.Cluster] = a
		plan.members[at].Restarting = true
	}
}
