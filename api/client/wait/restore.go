package wait

import (
	"context"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Restored waits until a plan to restore a cluster in place has been carried out and the cluster is healthy. It fails
// if the restore is canceled or fails.
func (w Waiter) Restored(ctx context.Context, name string, plan api.RestorePlan) error {
	return w.Until(ctx, name, plan.Index-1, func(ctx context.Context) (bool, string, error) {
		detail, err := w.Client.Cluster(ctx, name, client.ReadOptions{})
		if err != nil {
			return false, "", err
		}
		status, err := w.Client.Status(ctx, name, client.ReadOptions{})
		if err != nil || detail.Index < plan.Index || status.Index < detail.Index || detail.Cluster.Restore != nil {
			return false, status.Summary, err
		}
		if origin := detail.Cluster.Origin; origin == nil && plan.Origin != "" || origin != nil && origin.ID != plan.Origin {
			return false, "", model.Errorf(model.CodeConflict, "the restore of %s was canceled", name).
				WithHint("pgctl events %s has the reason", name)
		}
		over, err := outcome(status.ClusterStatus)
		if over = over && !status.NoHeartbeats; over && err == nil {
			w.Progress("%s: %s", name, status.Summary)
		}
		return over, status.Summary, err
	})
}
