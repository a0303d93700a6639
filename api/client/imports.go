package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// PlanImport checks a source and returns the manifest that imports it. It changes nothing.
func (c *Client) PlanImport(ctx context.Context, in api.ImportRequest) (api.ImportPlan, error) {
	r := request{method: http.MethodPost, path: "/import-plan", value: in, idempotent: true}
	return call[api.ImportPlan](ctx, c, r)
}

// AbortImport deletes a standby cluster with its data, and removes what it has created on its source.
func (c *Client) AbortImport(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: clusterPath(name, "/import")})
}

// CutoverStatus tells whether CutOver would succeed. checkpoint is as in api.CutoverRequest, and may be zero.
func (c *Client) CutoverStatus(ctx context.Context, name string, checkpoint model.LSN) (api.CutoverStatus, error) {
	return get[api.CutoverStatus](ctx, c, clusterPath(name, "/cutover"), url.Values{"checkpoint": {checkpoint.String()}})
}

// CutOver promotes a standby cluster whose source has shut down. It does not wait for the new primary.
func (c *Client) CutOver(ctx context.Context, name string, checkpoint model.LSN) (api.CutoverStatus, error) {
	return call[api.CutoverStatus](ctx, c, request{
		method: http.MethodPost, path: clusterPath(name, "/cutover"), value: api.CutoverRequest{Checkpoint: checkpoint},
	})
}
