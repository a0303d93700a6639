package client

import (
	"context"

	"github.com/pgctl/pgctl/api/rebalance"
)

// PlanRebalance returns the switchovers that would spread the primaries evenly over the hosts. It changes nothing.
// Clusters outside their maintenance window are left alone, unless now is set.
func (c *Client) PlanRebalance(ctx context.Context, now bool, options ReadOptions) (rebalance.Plan, error) {
	query := options.query()
	if now {
		query.Set("now", "true")
	}
	return get[rebalance.Plan](ctx, c, "/rebalance", query)
}
