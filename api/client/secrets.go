package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pgctl/pgctl/api"
)

// Secrets lists the secrets of a team or, if team is empty, all that the caller may see.
func (c *Client) Secrets(ctx context.Context, team string) (api.Secrets, error) {
	return get[api.Secrets](ctx, c, "/secrets", url.Values{"team": {team}})
}

// Secret returns a secret with its values.
func (c *Client) Secret(ctx context.Context, team, name string) (api.SecretDetail, error) {
	return get[api.SecretDetail](ctx, c, "/secrets/"+escapeSegment(name), url.Values{"team": {team}})
}

// PutSecrets creates or replaces secrets, either all or none.
func (c *Client) PutSecrets(ctx context.Context, secrets []api.Secret, dryRun bool) (api.SecretsResult, error) {
	in := api.SecretsRequest{Secrets: secrets, DryRun: dryRun}
	return call[api.SecretsResult](ctx, c, request{method: http.MethodPost, path: "/secrets", value: in, idempotent: true})
}

// DeleteSecret deletes a secret. It fails with model.CodeRefused if a cluster needs it.
func (c *Client) DeleteSecret(ctx context.Context, team, name string) (api.ChangeResult, error) {
	r := request{method: http.MethodDelete, path: "/secrets/" + escapeSegment(name), query: url.Values{"team": {team}}}
	return c.change(ctx, r)
}

// ApplySettings stores the settings in an OperatorConfiguration, a ConfigMap or a flat map, either all or none.
func (c *Client) ApplySettings(ctx context.Context, file []byte, dryRun bool) (api.SettingsResult, error) {
	query := url.Values{"dryRun": {strconv.FormatBool(dryRun)}}
	r := request{method: http.MethodPost, path: "/settings", query: query, body: file, idempotent: true}
	return call[api.SettingsResult](ctx, c, r)
}
