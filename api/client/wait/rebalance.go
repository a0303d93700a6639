package wait

import (
	"context"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model"
)

// Move carries out one switchover of a rebalancing plan and waits until the cluster is healthy again. It fails with
// CodeConflict if the cluster is no longer as planned, or if another instance ends up as the primary. If now is
// set, the cluster's maintenance window is ignored.
func (w Waiter) Move(ctx context.Context, m rebalance.Move, now bool) error {
	before, err := w.Client.Status(ctx, m.Cluster, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	if before.Health != api.LevelHealthy || before.Primary != m.From.Instance {
		return model.Errorf(model.CodeConflict, "%s has changed since the plan was made: %s", m.Cluster, before.Summary).
			WithHint("run pgctl rebalance again")
	}
	if wait := before.Maintenance.WindowWait(); wait != nil && !now {
		w.Progress("%s: left alone: it %s", m.Cluster, wait.Message)
		return nil
	}
	out, err := w.Client.RequestSwitchover(ctx, m.Cluster, api.PromotionRequest{To: m.To.Instance, Now: now})
	if err != nil {
		return err
	}
	primary := ""
	w.pastEpoch = before.Epoch
	err = w.Status(ctx, m.Cluster, max(out.Index, 1)-1, func(c api.ClusterStatus) bool {
		primary = c.Primary
		return c.Epoch > before.Epoch && c.Health == api.LevelHealthy
	})
	if err == nil && primary != m.To.Instance {
		return model.Errorf(model.CodeConflict, "%s became primary instead of %s", primary, m.To.Instance).
			WithHint("see pgctl events %s", m.Cluster)
	}
	return err
}
