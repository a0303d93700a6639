package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// ControlUpgrade plans or starts an action on a cluster's major version upgrade. It does not wait for completion.
func (c *Client) ControlUpgrade(ctx context.Context, name string, action api.UpgradeRequest) (api.UpgradePlan, error) {
	var out api.UpgradePlan
	body, err := json.Marshal(action)
	if err != nil {
		return out, err
	}
	r := request{method: http.MethodPost, path: clusterPath(name, "/upgrade"), body: body, idempotent: action.DryRun}
	return out, c.call(ctx, r, &out)
}
