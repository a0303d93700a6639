package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// Teams lists the people who have access to each team's clusters.
func (c *Client) Teams(ctx context.Context) (api.Teams, error) {
	return get[api.Teams](ctx, c, "/teams", nil)
}

// ApplyPostgresTeams creates or replaces the PostgresTeam resources in a manifest.
func (c *Client) ApplyPostgresTeams(ctx context.Context, in api.PostgresTeamsRequest) (api.PostgresTeamsResult, error) {
	r := request{method: http.MethodPost, path: "/postgres-teams", value: in, idempotent: true}
	return call[api.PostgresTeamsResult](ctx, c, r)
}

// DeletePostgresTeam deletes a PostgresTeam resource.
func (c *Client) DeletePostgresTeam(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: "/postgres-teams/" + escapeSegment(name)})
}

// Drop drops a database or role on a primary instance. kind is "database" or "role".
func (c *Client) Drop(ctx context.Context, instance, kind, name string) (api.ChangeResult, error) {
	path := "/instances/" + escapeSegment(instance) + "/" + kind + "s/" + escapeSegment(name)
	return c.change(ctx, request{method: http.MethodDelete, path: path})
}
