package backend_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
)

// start serves the API and returns a function that sends a GET request over TLS.
func start(t *testing.T, w *apitest.Backend) func(ctx context.Context, path, accept string) *http.Response {
	t.Helper()
	ca := apitest.NewCA(t, t.TempDir())
	address := ca.Serve(t, server.New(w.Options()))
	transport := &http.Transport{TLSClientConfig: ca.IssueAdmin(t)}
	t.Cleanup(transport.CloseIdleConnections)
	return func(ctx context.Context, path, accept string) *http.Response {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Accept", accept)
		response, err := (&http.Client{Transport: transport}).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { response.Body.Close() })
		return response
	}
}

func addEvent(w *apitest.Backend, cluster string, kind model.EventKind) {
	w.Commit(apitest.Events(model.Event{Cluster: cluster, Kind: kind}))
}

func TestFollow(t *testing.T) {
	w := apitest.New(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	response := start(t, w)(ctx, "/v1/events?follow=true&cluster=shop", "")
	if got := response.Header.Get("Content-Type"); got != "application/x-ndjson" {
		t.Errorf("content type %s", got)
	}
	lines := bufio.NewScanner(response.Body)
	next := func() string {
		for lines.Scan() {
			if len(lines.Bytes()) == 0 {
				continue // keep-alive
			}
			var e model.Event
			if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
				t.Fatalf("%v in %s", err, lines.Text())
			}
			return e.Kind.String()
		}
		t.Fatal(lines.Err())
		return ""
	}
	if a, b := next(), next(); a != "cluster.created" || b != "primary.steady" {
		t.Fatalf("old events: %s, %s", a, b)
	}
	addEvent(w, "other", model.EventDiskLow)
	addEvent(w, "shop", model.EventDiskFull)
	addEvent(w, "shop", model.EventDiskFreed)
	if a, b := next(), next(); a != "disk.full" || b != "disk.freed" {
		t.Fatalf("new events: %s, %s", a, b)
	}
}

func TestServerSentEvents(t *testing.T) {
	w := apitest.New(t)
	index := w.Store.State().Index()
	id := fmt.Sprint("id: ", index)
	response := start(t, w)(t.Context(), fmt.Sprint("/v1/events?follow=true&after=", index-1), "text/event-stream")
	if got := response.Header.Get("Content-Type"); got != "text/event-stream" {
		t.Errorf("content type %s", got)
	}
	lines := bufio.NewScanner(response.Body)
	for _, want := range []string{id, "event: primary.steady", "data: {", "", id, "event: disk.stalled"} {
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), want) {
			t.Fatalf("%q, want %q", lines.Text(), want)
		}
	}
}

// A client must not mistake a partial snapshot for a complete one.
func TestTruncatedSnapshotFails(t *testing.T) {
	h := server.New(apitest.New(t).Options())
	defer func() {
		if err, _ := recover().(error); !errors.Is(err, http.ErrAbortHandler) {
			t.Errorf("the connection was not aborted: %v", err)
		}
	}()
	apitest.Do(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(truncatingWriter{w}, r)
	}), "GET", "/v1/snapshot", "")
}

// truncatingWriter fails after the first byte.
type truncatingWriter struct{ http.ResponseWriter }

func (truncatingWriter) Write([]byte) (int, error) { return 1, io.ErrShortWrite }
