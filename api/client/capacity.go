package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api"
)

// Rooms returns the capacity of the hosts and what is left of it.
func (c *Client) Rooms(ctx context.Context, options ReadOptions) (api.Rooms, error) {
	var out api.Rooms
	return out, c.get(ctx, "/capacity", options.query(), &out)
}

// Move plans or starts the move of an instance of a cluster. It does not wait for completion, and can be repeated.
func (c *Client) Move(ctx context.Context, cluster string, move api.MoveRequest) (api.InstanceMove, error) {
	var out api.InstanceMove
	body, err := json.Marshal(move)
	if err != nil {
		return out, err
	}
	r := request{method: http.MethodPost, path: clusterPath(cluster, "/move"), body: body, idempotent: true}
	return out, c.call(ctx, r, &out)
}

// CancelMove keeps a moving instance where it is, and removes its copy.
func (c *Client) CancelMove(ctx context.Context, cluster, instance string) (api.ChangeResult, error) {
	var out api.ChangeResult
	r := request{method: http.MethodDelete, path: clusterPath(cluster, "/move"), query: url.Values{"instance": {instance}}}
	return out, c.call(ctx, r, &out)
}
