package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// ReserveAddresses keeps ports and virtual IPs for the clusters of a lost installation.
func (c *Client) ReserveAddresses(ctx context.Context, in api.ReservationRequest) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodPost, path: "/reservations", value: in, idempotent: true})
}
