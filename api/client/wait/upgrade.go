package wait

import (
	"context"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// RolledBack waits until the rollback of a cluster's upgrade, which was requested at the given store index, has opened
// a primary of the old version. It fails if the rollback is canceled.
func (w Waiter) RolledBack(ctx context.Context, name string, index uint64) error {
	return w.Until(ctx, name, index-1, func(ctx context.Context) (bool, string, error) {
		detail, err := w.Client.Cluster(ctx, name, client.ReadOptions{})
		switch u := detail.Cluster.Upgrade; {
		case err != nil || detail.Index < index || detail.Cluster.Restore != nil:
			return false, "stopping the instances", err
		case u.In(model.UpgradeRollingBack):
			return false, "starting the old version", nil
		case !u.In(model.UpgradeFailed):
			return false, "", model.Errorf(model.CodeConflict, "the rollback of %s was canceled", name).
				WithHint("pgctl events %s has the reason", name)
		default:
			w.Progress("%s: PostgreSQL %d accepts connections; set the version back in the manifest", name, u.From)
			return true, "", nil
		}
	})
}
