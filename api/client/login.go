package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
)

// StartLogin begins a login at the identity provider. It needs no credentials.
func (c *Client) StartLogin(ctx context.Context) (login.DeviceLogin, error) {
	var out login.DeviceLogin
	return out, c.call(ctx, request{method: http.MethodPost, path: "/login/device", idempotent: true}, &out)
}

// Grant asks for the result of a login, or renews its token. It needs no credentials.
func (c *Client) Grant(ctx context.Context, grant login.GrantRequest) (login.Grant, error) {
	var out login.Grant
	body, err := json.Marshal(grant) //nolint:gosec // the request exists to carry the token
	if err != nil {
		return out, err
	}
	return out, c.call(ctx, request{method: http.MethodPost, path: "/login/token", body: body}, &out)
}

// Caller returns the name and rights that the client's credentials grant.
func (c *Client) Caller(ctx context.Context) (model.Caller, error) {
	var out model.Caller
	return out, c.get(ctx, "/login/caller", nil, &out)
}
