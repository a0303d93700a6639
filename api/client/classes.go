package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

// Classes lists the classes, with their members.
func (c *Client) Classes(ctx context.Context) (api.Classes, error) {
	return get[api.Classes](ctx, c, "/classes", nil)
}

// ApplyClasses creates or replaces the classes in a manifest, all or none, and begins their rollouts.
func (c *Client) ApplyClasses(ctx context.Context, manifest []byte) (api.ClassesResult, error) {
	in := api.ClassesRequest{Manifest: string(manifest)}
	return call[api.ClassesResult](ctx, c, request{method: http.MethodPost, path: "/classes", value: in, idempotent: true})
}

// DeleteClass deletes a class. It fails with model.CodeRefused if that is in use.
func (c *Client) DeleteClass(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: "/classes/" + escapeSegment(name), idempotent: true})
}

// Rollouts lists the rollouts to many clusters.
func (c *Client) Rollouts(ctx context.Context) (api.Rollouts, error) {
	return get[api.Rollouts](ctx, c, "/rollouts", nil)
}

// Rollout returns one of them.
func (c *Client) Rollout(ctx context.Context, name string, options ReadOptions) (api.RolloutResult, error) {
	return get[api.RolloutResult](ctx, c, "/rollouts/"+escapeSegment(name), options.query())
}

// StartRollout begins to restart many clusters in waves.
func (c *Client) StartRollout(ctx context.Context, in api.RolloutRequest) (api.RolloutResult, error) {
	return call[api.RolloutResult](ctx, c, request{method: http.MethodPost, path: "/rollouts", value: in})
}

// SteerRollout takes an action on a rollout: "pause", "continue" or "cancel".
func (c *Client) SteerRollout(ctx context.Context, name, action string) (api.RolloutResult, error) {
	r := request{method: http.MethodPost, path: "/rollouts/" + escapeSegment(name) + "/" + action}
	return call[api.RolloutResult](ctx, c, r)
}

// RevertRollout takes the change of a class back.
func (c *Client) RevertRollout(ctx context.Context, name string) (api.ClassesResult, error) {
	r := request{method: http.MethodPost, path: "/rollouts/" + escapeSegment(name) + "/revert"}
	return call[api.ClassesResult](ctx, c, r)
}
