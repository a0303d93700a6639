package fleet

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/provision/host"
)

// restartClusters requests a rolling restart of each cluster with an instance that still runs the old binaries, and
// waits for those whose maintenance window is open. The Raft leader carries them out, also if this process ends.
func (f *fleet) restartClusters(ctx context.Context, now bool) error {
	var names []string
	for _, t := range f.targets {
		for _, instance := range t.facts.Outdated {
			base, _ := model.SplitInstanceName(instance)
			names = append(names, base)
		}
	}

	before, err := f.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	var requested []api.ClusterStatus
	for _, c := range before.Clusters {
		if !f.isSelected(c.Name) {
			continue
		}
		if c.Health != api.LevelStopped && slices.Contains(names, model.BaseName(c.Name)) {
			requested = append(requested, c)
		} else if err := f.withdrawRestart(ctx, c); err != nil {
			return err
		}
	}

	requested, err = f.leaveToWaves(ctx, requested, now)
	if err != nil {
		return err
	}

	var ids []model.OperationID
	for _, c := range requested {
		out, err := f.api.RequestMaintenance(ctx, c.Name, api.MaintenanceRequest{
			Action: api.MaintenanceRestart, Rolling: true, Upgrade: true, Now: now,
		})
		if err != nil {
			return err
		}
		ids = append(ids, out.Operation)
	}

	for len(ids) > 0 { // the timeout starts again whenever a cluster is done
		ids, err = f.awaitRestart(ctx, ids)
		if err != nil {
			return err
		}
	}
	return f.awaitHealth(ctx, requested)
}

// hasWaves reports whether the installation has declared waves.
func (f *fleet) hasWaves(ctx context.Context) (bool, error) {
	all, err := f.api.Settings(ctx)
	return slices.ContainsFunc(all.Settings, func(s api.SettingEntry) bool {
		var waves []any
		return s.Key == settings.RolloutWaves && json.Unmarshal(s.Value, &waves) == nil && len(waves) > 0
	}), err
}

// leaveToWaves begins a rollout of restarts if waves are declared, and returns the clusters that are not in it.
func (f *fleet) leaveToWaves(ctx context.Context, all []api.ClusterStatus, now bool) ([]api.ClusterStatus, error) {
	var names []string
	var followers []api.ClusterStatus // of online upgrades, which have no applications
	for _, c := range all {
		if model.IsFollower(c.Name) {
			followers = append(followers, c)
		} else {
			names = append(names, c.Name)
		}
	}
	if hasWaves, err := f.hasWaves(ctx); err != nil || !hasWaves || len(names) == 0 {
		return all, err
	}

	earlier, err := f.api.Rollouts(ctx)
	if err != nil {
		return nil, err
	}
	for _, r := range earlier.Rollouts {
		if r.Work == model.FleetUpgrade && !r.Ended() {
			f.tally.rollout = r
			return followers, nil
		}
	}

	selector := "name in (" + strings.Join(names, ",") + ")"
	out, err := f.api.StartRollout(ctx, api.RolloutRequest{Selector: selector, Upgrade: true, Now: now})
	f.tally.rollout = out.Rollout
	return followers, err
}

// withdrawRestart cancels the restart that an earlier run has requested for a cluster whose hosts have since rebooted.
func (f *fleet) withdrawRestart(ctx context.Context, c api.ClusterStatus) error {
	at := slices.IndexFunc(c.Operations, func(op model.Operation) bool {
		return op.Kind == model.OpRestart && !op.Scheduled()
	})
	if at < 0 || c.Maintenance == nil || c.Maintenance.ForSpec || c.Maintenance.Running {
		return nil
	}

	detail, err := f.api.Cluster(ctx, c.Name, client.ReadOptions{Consistent: true})
	var causes model.RestartCauses
	for _, i := range detail.Instances {
		causes.Add(i.PendingRestart, nil)
	}
	if err == nil && causes.Upgrade && !causes.Requested {
		_, err = f.api.CancelOperation(ctx, c.Operations[at].ID)
	}
	return err
}

// awaitRestart waits until some of the operations have succeeded or wait for their maintenance window, and returns the
// rest. It fails as soon as one has failed or is held back.
func (f *fleet) awaitRestart(ctx context.Context, ids []model.OperationID) (left []model.OperationID, err error) {
	err = f.recoveryWaiter().Until(ctx, "", 0, func(ctx context.Context) (bool, string, error) {
		all, err := f.api.Operations(ctx, "", client.ReadOptions{Consistent: true})
		var clusters []string
		left = nil
		for _, op := range all.Operations {
			switch {
			case !slices.Contains(ids, op.ID):
			case op.Error != nil:
				return false, "", op.Err()
			case op.Wait != nil && (op.Wait.For == model.WaitFailure || op.Wait.For == model.WaitOperator):
				return false, "", op.Unfinished()
			case !op.Active():
				f.tally.restarted++
				f.Progress("%s: %s", op.Cluster, op.Describe())
			case op.Wait != nil && op.Wait.For == model.WaitWindow:
				f.tally.postponed = append(f.tally.postponed, op.Cluster)
				f.Progress("%s: %s", op.Cluster, op.Describe())
			default:
				left = append(left, op.ID)
				clusters = append(clusters, op.Cluster)
			}
		}
		return err == nil && len(left) < len(ids), "restarting " + strings.Join(clusters, ", "), err
	})
	return left, err
}

// restartPoolers restarts the poolers that still run the old binary, one host at a time. Unless now is set, it leaves
// those outside their maintenance window to their daemons.
func (f *fleet) restartPoolers(ctx context.Context, now bool) error {
	before, err := f.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}

	for _, t := range f.targets {
		for _, c := range before.Clusters {
			if !slices.Contains(t.facts.OutdatedPoolers, c.Name) || !f.isSelected(c.Name) {
				continue
			}
			if wait := c.Maintenance.WindowWait(); wait != nil && !now {
				f.Progress("%s: the pooler on %s %s", c.Name, t.entry.Name, wait.Message)
				f.tally.postponed = append(f.tally.postponed, c.Name)
				continue
			}

			f.Progress("%s: restarting the pooler on %s", c.Name, t.entry.Name)
			if err := f.restartPooler(ctx, t, c); err != nil {
				return t.wrapError(err)
			}
		}
	}
	return nil
}

// restartPooler restarts the poolers of a cluster on one host, and waits until the cluster is as healthy as before.
func (f *fleet) restartPooler(ctx context.Context, t *target, before api.ClusterStatus) error {
	detail, err := f.api.Cluster(ctx, before.Name, client.ReadOptions{})
	at := slices.IndexFunc(detail.Instances, func(i api.InstanceDetail) bool { return i.Host == t.entry.Name })
	if err != nil || at < 0 { // the pooler leaves with its instance
		return err
	}
	if _, err := f.api.UpgradePoolers(ctx, detail.Instances[at].Name); err != nil {
		return err
	}

	err = retry(ctx, recoveryTimeout, time.Second, func(ctx context.Context) error {
		resp, err := t.executor.Execute(ctx, host.Request{Inspect: &host.Query{}})
		if err == nil && slices.Contains(resp.Facts.OutdatedPoolers, before.Name) {
			return model.Errorf(model.CodeUnavailable, "the pooler of %s has not restarted", before.Name).
				WithHint("see pgctl events %s", before.Name)
		}
		return err
	})
	if err != nil {
		return err
	}
	return f.awaitHealth(ctx, []api.ClusterStatus{before})
}
