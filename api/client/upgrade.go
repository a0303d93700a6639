package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// ControlUpgrade plans or starts an action on a cluster's major version upgrade. It does not wait for completion.
func (c *Client) ControlUpgrade(ctx context.Context, name string, action api.UpgradeRequest) (api.UpgradePlan, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/upgrade"), value: action, idempotent: action.DryRun}
	return call[api.UpgradePlan](ctx, c, r)
}
