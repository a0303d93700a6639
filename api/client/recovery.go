package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// PrepareRecovery reserves the addresses of a lost installation's clusters, and adds their backups to the history.
func (c *Client) PrepareRecovery(ctx context.Context, in api.RecoveryRequest) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: "/recovery", value: in, idempotent: true})
}
