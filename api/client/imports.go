package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// PlanImport checks a source and returns the manifest that imports it. It changes nothing.
func (c *Client) PlanImport(ctx context.Context, in api.ImportRequest) (api.ImportPlan, error) {
	var out api.ImportPlan
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	return out, c.call(ctx, request{method: http.MethodPost, path: "/import-plan", body: body, idempotent: true}, &out)
}

// AbortImport deletes a standby cluster with its data, and removes what it has created on its source.
func (c *Client) AbortImport(ctx context.Context, name string) (api.ChangeResult, error) {
	var out api.ChangeResult
	return out, c.call(ctx, request{method: http.MethodDelete, path: clusterPath(name, "/import")}, &out)
}

// CutoverStatus tells whether CutOver would succeed. checkpoint is as in api.CutoverRequest, and may be zero.
func (c *Client) CutoverStatus(ctx context.Context, name string, checkpoint model.LSN) (api.CutoverStatus, error) {
	var out api.CutoverStatus
	return out, c.get(ctx, clusterPath(name, "/cutover"), url.Values{"checkpoint": {checkpoint.String()}}, &out)
}

// CutOver promotes a standby cluster whose source has shut down. It does not wait for the new primary.
func (c *Client) CutOver(ctx context.Context, name string, checkpoint model.LSN) (api.CutoverStatus, error) {
	var out api.CutoverStatus
	body, err := json.Marshal(api.CutoverRequest{Checkpoint: checkpoint})
	if err != nil {
		return out, err
	}
	return out, c.call(ctx, request{method: http.MethodPost, path: clusterPath(name, "/cutover"), body: body}, &out)
}
