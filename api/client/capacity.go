package client

import (
	"context"
	"net/http"
	"net/url"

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

// CancelMove keeps a moving instance where it is, and removes its copy.
func (c *Client) CancelMove(ctx context.Context, cluster, instance string) (api.ChangeResult, error) {
	r := request{method: http.MethodDelete, path: clusterPath(cluster, "/move"), query: url.Values{"instance": {instance}}}
	return c.change(ctx, r)
}
