package fleet

import (
	"context"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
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
	requested := slices.DeleteFunc(before.Clusters, func(c api.ClusterStatus) bool {
		return c.Health == api.LevelStopped || !slices.Contains(names, model.BaseName(c.Name))
	})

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
				return false, "", model.Errorf(op.Error.Code, "%s: %s", op.Cluster, op.Error.Message).
					WithHint("%s", op.Error.Hint)
			case op.Wait != nil && op.Wait.For == model.WaitFailure:
				return false, "", op.Unfinished()
			case !op.Active() || op.Wait != nil && op.Wait.For == model.WaitWindow:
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
