package client_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
)

// A browser gives up on a frozen daemon and tries again.
func TestRelayLeavesFrozenDaemon(t *testing.T) {
	t.Parallel()
	frozen := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer frozen.Close()
	healthy := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer healthy.Close()
	c, err := client.New(client.Config{Addresses: []string{frozen.URL, healthy.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		var response *http.Response
		response, err = c.Relay(ctx, http.MethodGet, "/health", nil, nil)
		if cancel(); err == nil {
			_ = response.Body.Close()
			return
		}
	}
	t.Fatal(err)
}
