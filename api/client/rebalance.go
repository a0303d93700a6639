package client

import (
	"context"

	"github.com/pgctl/pgctl/api/rebalance"
)

// PlanRebalance returns the switchovers that would spread the primaries evenly over the hosts. It changes nothing.
// Clusters outside their maintenance window are left alone, unless now is set.
func (c *Client) PlanRebalance(ctx context.Context, now bool, options ReadOptions) (rebalance.Plan, error) {
	var out rebalance.Plan
	query := options.query()
	if now {
		query.Set("now", "true")
	}
	return out, c.get(ctx, "/rebalance", query, &out)
}
