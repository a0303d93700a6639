package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// Teams lists the people who have access to each team's clusters.
func (c *Client) Teams(ctx context.Context) (api.Teams, error) {
	var out api.Teams
	return out, c.get(ctx, "/teams", nil, &out)
}

// ApplyPostgresTeams creates or replaces the PostgresTeam resources in a manifest.
func (c *Client) ApplyPostgresTeams(ctx context.Context, in api.PostgresTeamsRequest) (api.PostgresTeamsResult, error) {
	var out api.PostgresTeamsResult
	body, _ := json.Marshal(in) // cannot fail
	return out, c.call(ctx, request{method: http.MethodPost, path: "/postgres-teams", body: body, idempotent: true}, &out)
}

// DeletePostgresTeam deletes a PostgresTeam resource.
func (c *Client) DeletePostgresTeam(ctx context.Context, name string) (api.ChangeResult, error) {
	var out api.ChangeResult
	return out, c.call(ctx, request{method: http.MethodDelete, path: "/postgres-teams/" + escapeSegment(name)}, &out)
}

// Drop drops a database or role on a primary instance. kind is "database" or "role".
func (c *Client) Drop(ctx context.Context, instance, kind, name string) (api.ChangeResult, error) {
	var out api.ChangeResult
	path := "/instances/" + escapeSegment(instance) + "/" + kind + "s/" + escapeSegment(name)
	return out, c.call(ctx, request{method: http.MethodDelete, path: path}, &out)
}
