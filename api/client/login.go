package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
)

// StartLogin begins a login at the identity provider. It needs no credentials.
func (c *Client) StartLogin(ctx context.Context) (login.DeviceLogin, error) {
	return call[login.DeviceLogin](ctx, c, request{method: http.MethodPost, path: "/login/device", idempotent: true})
}

// Grant asks for the result of a login, or renews its token. It needs no credentials.
func (c *Client) Grant(ctx context.Context, grant login.GrantRequest) (login.Grant, error) {
	return call[login.Grant](ctx, c, request{method: http.MethodPost, path: "/login/token", value: grant})
}

// Caller returns the name and rights that the client's credentials grant.
func (c *Client) Caller(ctx context.Context) (model.Caller, error) {
	return get[model.Caller](ctx, c, "/login/caller", nil)
}
