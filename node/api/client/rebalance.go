package client

import (
	"context"

	"github.com/pgctl/pgctl/node/api/rebalance"
)

// PlanRebalance returns the switchovers that would spread the primaries evenly over the hosts. It changes nothing.
func (c *Client) PlanRebalance(ctx context.Context, options ReadOptions) (rebalance.Plan, error) {
	var out rebalance.Plan
	return out, c.get(ctx, "/rebalance", options.query(), &out)
}
