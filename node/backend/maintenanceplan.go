package backend

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// maintenance is a valid request with the state that it meets.
type maintenance struct {
	request node.MaintenanceRequest
	state   *fsm.State
	cluster *model.Cluster
	live    []api.LiveStatus

	unlogged model.UnloggedTables // only for the plan, and if maySwitchOver
}

// maySwitchOver reports whether the request is for a switchover or a rolling restart.
func (m maintenance) maySwitchOver() bool {
	action := api.MaintenanceAction(m.request.Action)
	return action == api.MaintenanceSwitchover ||
		(action == api.MaintenanceRestart && m.request.RestartMode() != model.RestartInPlace)
}

// alreadyHolds says why the request has nothing to change, or returns "".
func (m maintenance) alreadyHolds() string {
	name := m.cluster.Name
	l, _ := m.state.Leadership(name)
	target, _ := m.state.Instance(m.request.Instance)
	instances := slices.Collect(m.state.Instances(name))
	restarts := func(i model.Instance) bool { return i.PendingRestart != "" }
	failed := func(r model.Rollout) bool { return r.Cluster == name && r.Failure != "" }

	switch action := api.MaintenanceAction(m.request.Action); {
	case action == api.MaintenancePause && l.Paused:
		return "automatic failover of " + name + " is already paused"
	case action == api.MaintenanceResume && !l.Paused:
		return "automatic failover of " + name + " is already enabled"
	case action == api.MaintenanceCancel && l.Scheduled == nil && !slices.ContainsFunc(instances, restarts):
		return "nothing is scheduled in " + name
	case action == api.MaintenanceReinit && target.Reinit:
		return "reinitialization of " + target.Name + " is already pending"
	case action == api.MaintenanceContinue && !slices.ContainsFunc(m.state.Maintenance().Rollouts, failed):
		return "no rollout has failed in cluster " + name
	case action == api.MaintenanceStart && m.isWaived():
		return "no work of " + name + " waits for a maintenance window"
	case m.isScheduled(l.Scheduled, target):
		return fmt.Sprintf("a %s of %s is already scheduled for %s", action, name, l.Scheduled.At.UTC().Format(time.RFC3339))
	case action == api.MaintenanceRestart && m.request.At.IsZero():
		return m.restartHolds()
	}
	return ""
}

// isScheduled reports whether s, which may be nil, is the requested task.
func (m maintenance) isScheduled(s *model.ScheduledTask, target model.Instance) bool {
	r := m.request
	return s != nil && s.Task == model.Task(r.Action) && s.At.Equal(r.At.Truncate(time.Second)) &&
		s.To == target.Incarnation && s.Rolling == r.Rolling && s.Pending == r.Pending
}

// isWaived reports whether no window can hold the requested work back. It does not ask whether a restart is pending,
// because the heartbeats show that only some time after a change.
func (m maintenance) isWaived() bool {
	c := m.cluster
	all := m.state.Maintenance()
	bound := func(work model.Work) bool {
		requested := m.request.Work == "" || m.request.Work == work
		return requested && len(all.Windows(c)) > 0 && !all.Rollout(c.Name, work).Now
	}
	upgradeWaits := c.UpgradePending() && c.Status.Upgrade.Active() && bound(model.WorkUpgrade)
	return !upgradeWaits && !bound(model.WorkRestart)
}

func (m maintenance) restartHolds() string {
	name := m.cluster.Name
	selected := m.toRestart()
	if len(selected) == 0 && m.request.Pending {
		return "no instance of cluster " + name + " has a pending restart"
	}

	unmarked := func(i model.Instance) bool { return i.PendingRestart != m.request.RestartMode() }
	marked := len(selected) > 0 && !slices.ContainsFunc(selected, unmarked)
	op := m.state.LastOperation(name, model.OpRestart)
	if marked && op.Active() && !op.Scheduled() && !m.request.Now {
		return "the restart of " + name + " is already requested"
	}
	return ""
}

// toRestart returns the instances that a restart selects. One that has sent no heartbeat may have pending parameters.
func (m maintenance) toRestart() (selected []model.Instance) {
	for i := range m.state.Instances(m.cluster.Name) {
		upToDate := func(l api.LiveStatus) bool { return l.Incarnation == i.Incarnation && len(l.PendingRestart) == 0 }
		spared := m.request.Pending && slices.ContainsFunc(m.live, upToDate)
		named := m.request.Instance == "" || m.request.Instance == i.Name
		if named && !spared && i.Desired == model.DesiredRunning {
			selected = append(selected, i)
		}
	}
	return selected
}

// plan returns the api.ChangeResult.Plan of the request.
func (m maintenance) plan(now time.Time) (lines []string) {
	switch api.MaintenanceAction(m.request.Action) {
	case api.MaintenanceRestart:
		return m.planRestart(now)
	case api.MaintenanceSwitchover:
		if m.unlogged.AtRisk() {
			lines = append(lines, m.unlogged.Warning())
		}
	case api.MaintenanceStart:
		for _, op := range m.state.Operations(m.cluster.Name) {
			if op.Wait != nil && op.Wait.For == model.WaitWindow && slices.Contains(m.request.Work.Kinds(), op.Kind) {
				lines = append(lines, op.String()+" no longer "+op.Wait.Message)
			}
		}
	default:
	}
	return lines
}

func (m maintenance) planRestart(now time.Time) []string {
	l, _ := m.state.Leadership(m.cluster.Name)
	var standbys, primary []string
	switchesOver := false
	for _, i := range m.toRestart() {
		switch {
		case i.Incarnation != l.Primary && !m.answers(i):
			standbys = append(standbys, "restart standby "+i.Name+"; it does not answer, so the restart waits for it")
		case i.Incarnation != l.Primary:
			standbys = append(standbys, "restart standby "+i.Name)
		case m.request.RestartMode() == model.RestartInPlace || l.Phase == model.Following || m.cluster.Spec.Instances == 1:
			primary = append(primary, "restart primary "+i.Name+" in place")
		case m.unlogged.AtRisk():
			primary = append(primary, "restart primary "+i.Name+" in place, because "+m.unlogged.Warning())
		case m.hasOnlyNewcomers(&l):
			primary = append(primary, "restart primary "+i.Name+" in place, because it has no standby that is in "+
				"every list of hosts")
		default:
			switchesOver = true
			primary = append(primary, "restart primary "+i.Name+", after a switchover if a standby can take over")
		}
	}

	lines := slices.Concat(standbys, primary)
	if len(standbys) > 0 || switchesOver {
		lines = append(lines, restartRisks(m.state, m.cluster)...)
	}
	wait := m.state.Maintenance().SwitchoverWait(m.cluster, now)
	if wait != nil && !m.request.Now && m.request.At.IsZero() {
		lines = append(lines, "the restart "+wait.Message)
	}
	if l.Paused {
		lines = append(lines, "the restart waits until automatic failover is resumed")
	}
	return lines
}

// answers reports whether the host of an instance has sent a recent heartbeat for it.
func (m maintenance) answers(i model.Instance) bool {
	return slices.ContainsFunc(m.live, func(l api.LiveStatus) bool {
		return l.Incarnation == i.Incarnation && l.Current().State != api.StateUnreachable
	})
}

// hasOnlyNewcomers reports whether every standby is one that a rolling restart keeps the primary off.
func (m maintenance) hasOnlyNewcomers(l *model.Leadership) bool {
	for i := range m.state.Instances(m.cluster.Name) {
		if i.Incarnation != l.Primary && !names.MayBeUnlisted(m.cluster, &i, l, m.state.SettingValue) {
			return false
		}
	}
	return true
}

// restartRisks says what a cluster does without while a standby restarts, if it has only one that can take over.
func restartRisks(state *fsm.State, c *model.Cluster) []string {
	promotable := 0
	for i := range state.Instances(c.Name) {
		if i.Desired == model.DesiredRunning && c.Spec.Tags[i.Name].Promotable() {
			promotable++
		}
	}

	const noFailover = "there is no failover while the only standby that can take over restarts"
	switch {
	case promotable != 2:
		return nil
	case c.Spec.Durability.Strict && c.Spec.Instances == 2:
		return []string{noFailover + ", and commits wait for it"}
	}
	return []string{noFailover}
}
