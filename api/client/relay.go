package client

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

const slowResponse = 3 * time.Second

// Relay sends a request on behalf of another client, such as a browser. path is escaped and relative to [api.Prefix].
// A status of 300 or more is returned as an error. The caller must close the body of the response.
func (c *Client) Relay(
	ctx context.Context, method, path string, query url.Values, body []byte,
) (*http.Response, error) {
	// The other client gives up on a frozen daemon long before this one would, so its retry must go elsewhere.
	first := c.preferred.Load()
	slow := time.AfterFunc(slowResponse, func() { c.preferred.CompareAndSwap(first, (first+1)%int32(len(c.baseURLs))) })
	defer slow.Stop()
	return c.do(ctx, request{method: method, path: path, query: query, body: body})
}
