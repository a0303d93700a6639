package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/pgctl/pgctl/api"
)

func gitSourcePath(name string) string { return "/git-sources/" + escapeSegment(name) }

// GitSources lists the git sources that the caller may see.
func (c *Client) GitSources(ctx context.Context) (api.GitSources, error) {
	var out api.GitSources
	return out, c.get(ctx, "/git-sources", nil, &out)
}

// GitSource returns a git source with the result for each file.
func (c *Client) GitSource(ctx context.Context, name string, options ReadOptions) (api.GitSource, error) {
	var out api.GitSource
	return out, c.get(ctx, gitSourcePath(name), options.query(), &out)
}

// AddGitSource stores a git source. It does not wait for the first synchronization.
func (c *Client) AddGitSource(ctx context.Context, in api.GitSourceRequest) (api.GitSource, error) {
	var out api.GitSource
	body, _ := json.Marshal(in) // cannot fail
	return out, c.call(ctx, request{method: http.MethodPost, path: "/git-sources", body: body, idempotent: true}, &out)
}

// RunGitSource requests a synchronization. It has finished once the status has reached the returned revision and is
// no longer pending.
func (c *Client) RunGitSource(ctx context.Context, name string, in api.GitRunRequest) (api.GitSource, error) {
	var out api.GitSource
	body, _ := json.Marshal(in) // cannot fail
	return out, c.call(ctx, request{method: http.MethodPost, path: gitSourcePath(name) + "/run", body: body}, &out)
}

// RemoveGitSource removes a git source. Its clusters keep running, and their source becomes model.Manual.
func (c *Client) RemoveGitSource(ctx context.Context, name string) (api.ChangeResult, error) {
	var out api.ChangeResult
	return out, c.call(ctx, request{method: http.MethodDelete, path: gitSourcePath(name)}, &out)
}
