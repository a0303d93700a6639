package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// Rooms returns the capacity of the hosts and what is left of it.
func (c *Client) Rooms(ctx context.Context, options ReadOptions) (api.Rooms, error) {
	return get[api.Rooms](ctx, c, "/capacity", options.query())
}

// Move plans or starts the move of an instance of a cluster. It does not wait for completion, and can be repeated.
func (c *Client) Move(ctx context.Context, cluster string, move api.MoveRequest) (api.InstanceMove, error) {
	r := request{method: http.MethodPost, path: clusterPath(cluster, "/move"), value: move, idempotent: true}
	return call[api.InstanceMove](ctx, c, r)
}
