package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// DNS returns the zone and the names of all clusters.
func (c *Client) DNS(ctx context.Context) (api.DNS, error) {
	return get[api.DNS](ctx, c, "/dns", nil)
}

// EnableDNSUpdates makes the installation send its names to an external DNS server. It fails with model.CodeRefused
// if that server does not accept a trial update.
func (c *Client) EnableDNSUpdates(ctx context.Context, updates api.DNSUpdates) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPut, path: "/dns/updates", value: updates, idempotent: true})
}

// DisableDNSUpdates stops the updates. It leaves the records on the external server.
func (c *Client) DisableDNSUpdates(ctx context.Context) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: "/dns/updates", idempotent: true})
}
