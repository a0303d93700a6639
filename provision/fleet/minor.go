package fleet

import (
	"context"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

// restartClusters requests a rolling restart of each cluster with an instance that still runs the old binaries, and
// waits for those whose maintenance window is open. The Raft leader carries them out, also if this process ends.
func (f *fleet) restartClusters(ctx context.Context, now bool) error {
	var names []string
	for _, t := range f.targets {
		for _, instance := range t.facts.Outdated {
			names = append(names, instance[:max(strings.LastIndexByte(instance, '-'), 0)])
		}
	}
	before, err := f.api.Statuses(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	var requested []string
	var index uint64
	for _, c := range before.Clusters {
		if c.Health == api.LevelStopped || !slices.Contains(names, c.Name) {
			continue
		}
		out, err := f.api.RequestMaintenance(ctx, c.Name, api.MaintenanceRequest{
			Action: api.MaintenanceRestart, Rolling: true, Upgrade: true, Now: now,
		})
		if err != nil {
			return err
		}
		requested, index = append(requested, c.Name), out.Index
	}
	return f.recoveryWaiter().Rollouts(ctx, requested, index, func(c api.ClusterStatus) bool {
		return healthRegression(before.Clusters, []api.ClusterStatus{c}) == ""
	})
}
