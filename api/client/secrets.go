package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pgctl/pgctl/api"
)

// Secrets lists the secrets of a team or, if team is empty, all that the caller may see.
func (c *Client) Secrets(ctx context.Context, team string) (api.Secrets, error) {
	var out api.Secrets
	return out, c.get(ctx, "/secrets", url.Values{"team": {team}}, &out)
}

// Secret returns a secret with its values.
func (c *Client) Secret(ctx context.Context, team, name string) (api.SecretDetail, error) {
	var out api.SecretDetail
	return out, c.get(ctx, "/secrets/"+escapeSegment(name), url.Values{"team": {team}}, &out)
}

// PutSecrets creates or replaces secrets, either all or none.
func (c *Client) PutSecrets(ctx context.Context, secrets []api.Secret, dryRun bool) (api.SecretsResult, error) {
	var out api.SecretsResult
	body, err := json.Marshal(api.SecretsRequest{Secrets: secrets, DryRun: dryRun})
	if err != nil {
		return out, err
	}
	return out, c.call(ctx, request{method: http.MethodPost, path: "/secrets", body: body, idempotent: true}, &out)
}

// DeleteSecret deletes a secret. It fails with model.CodeRefused if a cluster needs it.
func (c *Client) DeleteSecret(ctx context.Context, team, name string) (api.ChangeResult, error) {
	var out api.ChangeResult
	r := request{method: http.MethodDelete, path: "/secrets/" + escapeSegment(name), query: url.Values{"team": {team}}}
	return out, c.call(ctx, r, &out)
}

// ApplySettings stores the settings in an OperatorConfiguration, a ConfigMap or a flat map, either all or none.
func (c *Client) ApplySettings(ctx context.Context, file []byte, dryRun bool) (api.SettingsResult, error) {
	var out api.SettingsResult
	query := url.Values{"dryRun": {strconv.FormatBool(dryRun)}}
	r := request{method: http.MethodPost, path: "/settings", query: query, body: file, idempotent: true}
	return out, c.call(ctx, r, &out)
}
