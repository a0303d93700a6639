package node

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/rollout"
	"github.com/pgctl/pgctl/node/successor"
)

// restartPlan is what a rolling restart has left to do in a cluster.
type restartPlan struct {
	members []rollout.Member // in the order of ha.View.Members
	causes  model.RestartCauses
	refusal string // why the next instance is not restarted; see confirmRestart
}

func newRestartPlan(cluster *model.Cluster, instances []model.Instance, v ha.View) (plan restartPlan) {
	l := v.Leadership
	// If a restart is scheduled for pending settings, they do not trigger one earlier.
	deferred := l.Scheduled != nil && l.Scheduled.Task == model.TaskRestart && l.Scheduled.Pending
	var slots model.SlotReports
	var collations model.CollationReport
	var preference int
	if primary := findMember(v.Members, l.Primary); primary != nil {
		slots = primary.Report.LogicalSlots
		collations = primary.Report.Collations
		preference = primary.Preference
	}

	for i, m := range v.Members {
		r := m.Report
		// Without a standby that has the logical slots, the primary restarts in place.
		lacking := r.LogicalSlots.Lacking(slots)
		examined := !slices.ContainsFunc(lacking, func(s model.SlotReport) bool { return s.State == "" }) &&
			(len(slots) > 0 || len(cluster.Status.Data.LogicalSlots) == 0 || l.Phase == model.Following)
		// It also does if a switchover would have to wait for a check of the indexes, or for an operator.
		fit := len(lacking) == 0 && (r.Collations.Unknown || r.Collations.SwitchoverObstacle(&collations) == "")
		// And it does rather than leave its preferred data center, or enter an evacuated one.
		fit = fit && m.Preference >= preference

		requested := instances[i].PendingRestart != ""
		parameters := r.PendingRestart
		if r.Settings.RestartHeld || deferred {
			parameters = nil
		}
		// Pending settings are known only once the spec is applied. If PostgreSQL rejected the spec, an operator can
		// still request a restart.
		current := (r.AppliedRevision == cluster.Revision || (r.SpecRejected && requested)) && examined
		connectable := r.AdmitsClients() && r.PortError == "" // or a restarted standby could not stream again
		serving := (m.Incarnation == l.Primary && connectable) || r.Upstream == m.Incarnation.MemberName(l.Epoch)
		following := l.Phase == model.Following // no switchover would spare a writer anything

		plan.causes.Add(instances[i].PendingRestart, parameters)
		plan.members = append(plan.members, rollout.Member{
			Instance:       m.Instance,
			Primary:        m.Incarnation == l.Primary,
			Promotable:     m.Tags.Promotable() && !m.Damaged && r.PortError == "" && fit,
			PendingRestart: len(parameters) > 0 || requested,
			InPlace:        r.RestartInPlace || instances[i].PendingRestart == model.RestartInPlace || following,
			Healthy:        m.Age <= ha.ContactTimeout && r.State == ha.Running && current && (serving || following),
			Restarting:     instances[i].Restart != r.Restarted,
			Indispensable:  l.Rule.HasStandby(m.Incarnation) && len(l.Rule.Standbys) <= l.Rule.Acks,
			Last:           v.IsLastStandby(&m),
			Joining:        joiningRule(v, m),
		})
	}
	return plan
}

// obstacle returns why the restart is not finished, or "" if it is.
func (p restartPlan) obstacle(v ha.View) string {
	if !v.Leadership.Phase.Stable() {
		return "the cluster has no primary"
	}

	remaining := ""
	for i, m := range p.members {
		switch member := v.Members[i]; {
		case m.Restarting || !m.Healthy:
			return m.Instance + " is not ready"
		case m.PendingRestart && m.Last:
			return m.Instance + " is the last standby that commits can wait for"
		case m.PendingRestart:
			remaining = m.Instance + " has not restarted"
		case member.Report.Settings.LimitsRaised && member.Tags.Delay == 0: // it restarts once it can lower them
			remaining = m.Instance + " has not replayed the primary's lower limits"
		}
	}

	if remaining != "" && v.Leadership.Paused {
		return "the cluster is paused"
	}
	return remaining
}

// advanceRestart takes the next step of a rolling restart, provided that the cluster is healthy and the restart has
// been admitted. It reports whether the cluster should be evaluated again in the next round.
func (c *controller) advanceRestart(
	ctx context.Context, state State, cluster model.Cluster, instances []model.Instance, v ha.View,
) (retry bool) {
	l := v.Leadership
	plan := newRestartPlan(&cluster, instances, v)
	if c.keepsUnlogged(instances, l) {
		for i := range plan.members {
			plan.members[i].InPlace = true
		}
	}

	c.followAside(plan, instances, v)
	newcomers := plan.excludeNewcomers(state, &cluster, instances, &l)

	next := rollout.Decide(plan.members)
	stopping, mustConfirm := toConfirm(next, instances, v)
	if check, _ := c.lastRestartCheck(&cluster, stopping); mustConfirm && check.err != nil {
		plan.refusal = model.Message(check.err)
	}
	if c.reviewRollout(ctx, state, &cluster, instances, v, plan) {
		return true
	}
	if !l.Phase.Stable() || l.NextRule != nil || !l.Serving || l.Paused || v.Request != nil {
		return false
	}

	if rebind := rollout.Decide(plan.rebinds(v)); rebind.Kind == rollout.Restart {
		c.propose(ctx, cluster.Name, func(ctx context.Context) error {
			return c.restart(ctx, instances, rebind.Instance, "its address has become free")
		})
		return true
	}
	if next.Kind == rollout.Nothing {
		_, isAside := c.asides[cluster.Name]
		return isAside
	}
	if plan.refusal != "" && !c.confirmRestart(ctx, state, &cluster, stopping) {
		return true // the rollout has failed, and begins again only when the cause is gone
	}
	if base, _ := state.Cluster(model.BaseName(cluster.Name)); base.Status.Migration.CutsOver() {
		return true // a restart of either side would prolong the cutover, or make it fail
	}

	c.recordRestart(ctx, cluster.Name)
	admitted, retry := c.admitRestart(ctx, state, &cluster, plan.causes)
	if !admitted {
		next = rollout.Decide(plan.repairs(v))
		stopping, mustConfirm = toConfirm(next, instances, v)
	}
	if mustConfirm && !c.confirmRestart(ctx, state, &cluster, stopping) {
		return true
	}
	if c.stepAside(plan, instances, v, next) {
		return true
	}

	var to model.Incarnation // otherwise the best standby
	if at := slices.IndexFunc(plan.members, isSuccessor); newcomers && at >= 0 {
		to = instances[at].Incarnation
	}
	c.takeRestartStep(ctx, cluster, instances, l, next, to)
	return retry
}

func isSuccessor(m rollout.Member) bool { return m.Promotable && !m.Primary }

// excludeNewcomers keeps the primary off the hosts that connection strings may lack, and reports whether there are any.
func (p restartPlan) excludeNewcomers(
	state State, cluster *model.Cluster, instances []model.Instance, l *model.Leadership,
) (found bool) {
	for n := range instances {
		if names.MayBeUnlisted(cluster, &instances[n], l, state.SettingValue) {
			p.members[n].Promotable = false
			found = true
		}
	}
	return found
}

// rebinds returns the members with only the restarts of standbys that could now bind an address which they lack. Those
// cannot take over until then, so they wait for no window.
func (p restartPlan) rebinds(v ha.View) []rollout.Member {
	members := slices.Clone(p.members)
	for n := range members {
		unbound := v.Members[n].Report.Details.Unbound
		members[n].PendingRestart = !members[n].Primary && unbound != nil && unbound.Free
	}
	return members
}

// toConfirm returns the instance that a step stops, and whether its host must first confirm that it could start again.
// A standby tries new parameters without that: if it fails to start, they are rolled back.
func toConfirm(step rollout.Step, instances []model.Instance, v ha.View) (stopping model.Instance, must bool) {
	at := slices.IndexFunc(instances, func(i model.Instance) bool { return i.Name == step.Instance })
	if at < 0 {
		return model.Instance{}, false
	}

	m := &v.Members[at]
	triesParameters := m.Incarnation != v.Leadership.Primary && len(m.Report.PendingRestart) > 0
	return instances[at], !triesParameters
}

// restartCheckLife is how long the answer of an instance's host is used. It outlasts the draining of the poolers.
const restartCheckLife = transactionDrainTimeout + 2*startAfterDrain

// restartCheck is the answer of an instance's host to whether that could start again.
type restartCheck struct {
	revision uint64        // the later of the cluster's and the instance's
	at       time.Duration // node clock
	err      error
}

// lastRestartCheck returns false if there is none, or if the cluster or the instance has changed since.
func (c *controller) lastRestartCheck(cluster *model.Cluster, i model.Instance) (restartCheck, bool) {
	stored, _ := c.restartChecks.Load(i.Name)
	if check, ok := stored.(restartCheck); ok && check.revision == max(cluster.Revision, i.Revision) {
		return check, true
	}
	return restartCheck{}, false
}

// confirmRestart reports whether the host of an instance has just confirmed that it could start again. Without a recent
// answer it asks in the background, and the caller must ask again in a later round.
func (c *controller) confirmRestart(
	ctx context.Context, state State, cluster *model.Cluster, i model.Instance,
) bool {
	if check, ok := c.lastRestartCheck(cluster, i); ok && c.node.Clock()-check.at < restartCheckLife {
		return check.err == nil
	}

	revision := max(cluster.Revision, i.Revision)
	if key := "restart check " + cluster.Name; c.isFree(key) {
		c.inquire(ctx, successor.Timeout, key, func(ctx context.Context) {
			err := successor.Confirm(ctx, c.node.Peers, state, successor.Successor{Instance: i})
			c.restartChecks.Store(i.Name, restartCheck{revision: revision, at: c.node.Clock(), err: err})
		})
	}
	return false
}

// checkRestartRequest refuses early what confirmRestart would hold up. marked are the instances that are to restart.
func (n *Node) checkRestartRequest(ctx context.Context, cluster string, marked []model.Instance) error {
	state := n.Store.State()
	c, _ := state.Cluster(cluster)
	l, _ := state.Leadership(cluster)
	reports := n.Observer.Reports()

	var stopping []successor.Successor
	for _, i := range marked {
		r := reports[i.Name]
		inPlace := i.PendingRestart == model.RestartInPlace || c.Spec.Instances == 1
		interruptsClients := inPlace && i.Incarnation == l.Primary && r.Report.Open
		runs := r.Report.State == ha.Running && r.Age <= ha.ContactTimeout
		if interruptsClients || runs {
			stopping = append(stopping, successor.Successor{Instance: i})
		}
	}
	return successor.Confirm(ctx, n.Peers, state, stopping...)
}

// standbyLimits are the parameters that must be at least as high on a standby as on its primary. Otherwise PostgreSQL
// pauses replay until the standby has restarted.
var standbyLimits = []string{
	"max_connections", "max_locks_per_transaction", "max_prepared_transactions", "max_wal_senders",
	"max_worker_processes",
}

// repairs returns the members with only those restarts that cannot wait for a window. They are needed if a crash or a
// failover has applied a higher limit to the primary first.
func (p restartPlan) repairs(v ha.View) []rollout.Member {
	members := slices.Clone(p.members)
	isLimit := func(name string) bool { return slices.Contains(standbyLimits, name) }
	for i := range members {
		r := &v.Members[i].Report
		members[i].PendingRestart = members[i].PendingRestart && r.ReplayPaused &&
			slices.ContainsFunc(r.PendingRestart, isLimit)
	}
	return members
}

// takeRestartStep takes a step. to is the target of a switchover, and may be empty.
func (c *controller) takeRestartStep(
	ctx context.Context, cluster model.Cluster, instances []model.Instance, l model.Leadership, next rollout.Step,
	to model.Incarnation,
) {
	switch next.Kind {
	case rollout.Restart:
		if !c.poolersPaused(ctx, cluster, instances, l, next.Instance != primaryName(l, instances)) {
			return
		}
		c.propose(ctx, cluster.Name, func(ctx context.Context) error {
			return c.restart(ctx, instances, next.Instance, "changed parameters require a restart")
		})
	case rollout.Switchover:
		c.switchOver(ctx, l, instances, restartSwitchover(to))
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
		!m.Report.DiskFull && !m.Report.ReplayPaused && m.Report.PortError == "" &&
		(!v.Spec.CrossDataCenter || !besidePrimary)
}

// restart has an instance restart. reason is given unless somebody has requested that.
func (c *controller) restart(ctx context.Context, instances []model.Instance, name, reason string) error {
	for _, i := range instances {
		if i.Name != name {
			continue
		}

		if i.PendingRestart == model.RestartUpgrade {
			reason = "minor upgrade"
		} else if i.PendingRestart != "" {
			reason = "requested by an operator"
		}

		i.Restart++
		i.PendingRestart = ""
		return c.node.Proposer.SetInstances(ctx, i.Cluster, []model.Instance{i}, nil, []model.Event{{
			Severity: model.SeverityInfo,
			Cluster:  i.Cluster,
			Instance: i.Name,
			Host:     i.Host,
			Kind:     model.EventInstanceRestart,
			Message:  i.Name + " is restarting: " + reason,
		}})
	}
	return nil
}
