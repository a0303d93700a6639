package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// Adopt plans or begins an adoption, or returns the one in progress. Outside a dry run, refusals are CodeRefused.
func (c *Client) Adopt(ctx context.Context, in api.AdoptionRequest) (api.AdoptionPlan, error) {
	r := request{method: http.MethodPost, path: "/adoptions", value: in, idempotent: true}
	return call[api.AdoptionPlan](ctx, c, r)
}

// Release is like Adopt for the release of a cluster.
func (c *Client) Release(ctx context.Context, name string, in api.ReleaseRequest) (api.ReleasePlan, error) {
	r := request{method: http.MethodPost, path: clusterPath(name, "/release"), value: in, idempotent: true}
	return call[api.ReleasePlan](ctx, c, r)
}
