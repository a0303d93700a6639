package wait

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Rollouts waits until each of the named clusters, as of the given store index or later, either waits for its
// maintenance window, or has finished its planned work and is accepted by ok. It fails as soon as a failure holds
// one of them back. The timeout starts again whenever a cluster is done.
func (w Waiter) Rollouts(ctx context.Context, names []string, after uint64, ok func(api.ClusterStatus) bool) error {
	w.hide = func(e model.Event) bool { return !slices.Contains(names, e.Cluster) }
	for left := slices.Clone(names); len(left) > 0; {
		since := after
		err := w.Until(ctx, "", since, func(ctx context.Context) (bool, string, error) {
			all, err := w.Client.Statuses(ctx, client.ReadOptions{})
			if err != nil || all.Index < since {
				return false, "waiting for the daemon to catch up", err
			}
			var unfinished []string
			for _, c := range all.Clusters {
				switch m := c.Maintenance; {
				case !slices.Contains(left, c.Name):
				case m.WaitsFor(model.WaitWindow):
					w.Progress("%s: %s", c.Name, m.Summary)
				case m.WaitsFor(model.WaitFailure):
					return false, "", model.Errorf(model.CodeRefused, "%s: %s", c.Name, m.Summary).
						WithHint("%s", m.Hint(c.Name))
				case m != nil && (m.Running || len(m.Pending) > 0), !ok(c):
					unfinished = append(unfinished, c.Name)
				}
			}
			progress := len(unfinished) < len(left)
			left, after = unfinished, all.Index
			return progress, fmt.Sprintf("%d of %d clusters remain: %s", len(left), len(names), strings.Join(left, ", ")), nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
