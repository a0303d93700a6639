package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// DNS returns the zone and the names of all clusters.
func (c *Client) DNS(ctx context.Context) (api.DNS, error) {
	var out api.DNS
	return out, c.get(ctx, "/dns", nil, &out)
}

// EnableDNSUpdates makes the installation send its names to an external DNS server. It fails with model.CodeRefused
// if that server does not accept a trial update.
func (c *Client) EnableDNSUpdates(ctx context.Context, updates api.DNSUpdates) (api.ChangeResult, error) {
	var out api.ChangeResult
	body, err := json.Marshal(updates) //nolint:gosec // the request exists to carry the secret
	if err != nil {
		return out, err
	}
	return out, c.call(ctx, request{method: http.MethodPut, path: "/dns/updates", body: body, idempotent: true}, &out)
}

// DisableDNSUpdates stops the updates. It leaves the records on the external server.
func (c *Client) DisableDNSUpdates(ctx context.Context) (api.ChangeResult, error) {
	var out api.ChangeResult
	return out, c.call(ctx, request{method: http.MethodDelete, path: "/dns/updates", idempotent: true}, &out)
}
