package client

import (
	"context"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

func gitSourcePath(name string) string { return "/git-sources/" + escapeSegment(name) }

// GitSources lists the git sources that the caller may see.
func (c *Client) GitSources(ctx context.Context) (api.GitSources, error) {
	return get[api.GitSources](ctx, c, "/git-sources", nil)
}

// GitSource returns a git source with the result for each file.
func (c *Client) GitSource(ctx context.Context, name string, options ReadOptions) (api.GitSource, error) {
	return get[api.GitSource](ctx, c, gitSourcePath(name), options.query())
}

// AddGitSource stores a git source. It does not wait for the first synchronization.
func (c *Client) AddGitSource(ctx context.Context, in api.GitSourceRequest) (api.GitSource, error) {
	return call[api.GitSource](ctx, c, request{method: http.MethodPost, path: "/git-sources", value: in, idempotent: true})
}

// RunGitSource requests a synchronization. It has finished once the status has reached the returned revision and is
// no longer pending.
func (c *Client) RunGitSource(ctx context.Context, name string, in api.GitRunRequest) (api.GitSource, error) {
	return call[api.GitSource](ctx, c, request{method: http.MethodPost, path: gitSourcePath(name) + "/run", value: in})
}

// RemoveGitSource removes a git source. Its clusters keep running, and their source becomes model.Manual.
func (c *Client) RemoveGitSource(ctx context.Context, name string) (api.ChangeResult, error) {
	return c.change(ctx, request{method: http.MethodDelete, path: gitSourcePath(name)})
}
