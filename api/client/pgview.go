package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api/pgview"
)

// Sample returns what an instance is doing. at is empty for the present, an RFC 3339 time, or a duration before now.
func (c *Client) Sample(ctx context.Context, instance, at string) (pgview.Sample, error) {
	query := url.Values{}
	if at != "" {
		query.Set("at", at)
	}
	return get[pgview.Sample](ctx, c, "/instances/"+escapeSegment(instance)+"/pgview", query)
}

// SignalProcess cancels the query of a process, or terminates its session. action is "cancel" or "terminate".
func (c *Client) SignalProcess(
	ctx context.Context, instance string, process pgview.Process, action string,
) (pgview.SignalResult, error) {
	path := fmt.Sprintf("/instances/%s/processes/%d/%s", escapeSegment(instance), process.PID, action)
	r := request{method: http.MethodPost, path: path, value: pgview.SignalRequest{Started: process.Started}}
	return call[pgview.SignalResult](ctx, c, r)
}
