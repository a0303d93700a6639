package wait

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Moved waits until the old instance of a move is gone. It fails with CodeConflict if the move is canceled.
func (w Waiter) Moved(ctx context.Context, cluster string, m api.InstanceMove) error {
	err := w.Until(ctx, cluster, max(m.Index, 1)-1, func(ctx context.Context) (bool, string, error) {
		detail, err := w.Client.Cluster(ctx, cluster, client.ReadOptions{Consistent: true})
		if err != nil {
			return false, "", err
		}
		at := slices.IndexFunc(detail.Instances, func(i api.InstanceDetail) bool {
			return i.Name == m.Instance && i.Host == m.From
		})
		if at < 0 {
			return true, "", nil
		}
		if detail.Instances[at].MoveTo != m.To {
			return false, "", model.Errorf(model.CodeConflict, "the move of %s was canceled", m.Instance)
		}
		status, err := w.Client.Status(ctx, cluster, client.ReadOptions{})
		if status.Maintenance.WaitsFor(model.WaitWindow) {
			return false, "the switchover " + status.Maintenance.Wait.Message, err
		}
		return false, status.Summary, err
	})
	if err == nil {
		w.Progress("%s: %s on %s has replaced %s", cluster, m.Replacement, m.To, m.Instance)
	}
	return err
}
