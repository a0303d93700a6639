package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// Kit returns the keys and locations that must be kept outside the installation. Only admins may call it.
func (c *Client) Kit(ctx context.Context) (api.Kit, error) { return get[api.Kit](ctx, c, "/kit", nil) }

// RecordKit tells the installation that a result of Kit has been written to a file.
func (c *Client) RecordKit(ctx context.Context, kit api.Kit) (api.ChangeResult, error) {
	in := api.KitRequest{Digests: kit.Digests}
	return c.change(ctx, request{method: http.MethodPut, path: "/kit", value: in, idempotent: true})
}
