package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"

	"github.com/pgctl/pgctl/api/pgview"
)

// Sample returns what an instance is doing. at is empty for the present, an RFC 3339 time, or a duration before now.
func (c *Client) Sample(ctx context.Context, instance, at string) (pgview.Sample, error) {
	var out pgview.Sample
	query := url.Values{}
	if at != "" {
		query.Set("at", at)
	}
	return out, c.get(ctx, "/instances/"+escapeSegment(instance)+"/pgview", query, &out)
}

// SignalProcess cancels the query of a process, or terminates its session. action is "cancel" or "terminate".
func (c *Client) SignalProcess(
	ctx context.Context, instance string, process pgview.Process, action string,
) (pgview.SignalResult, error) {
	var out pgview.SignalResult
	body, _ := json.Marshal(pgview.SignalRequest{Started: process.Started}) // cannot fail
	path := fmt.Sprintf("/instances/%s/processes/%d/%s", escapeSegment(instance), process.PID, action)
	return out, c.call(ctx, request{method: http.MethodPost, path: path, body: body}, &out)
}
