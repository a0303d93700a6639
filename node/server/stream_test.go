package server_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/config"
)

// start serves the API and returns a function that sends a GET request over TLS.
func start(t *testing.T, w *apitest.Backend) func(ctx context.Context, path, accept string) *http.Response {
	t.Helper()
	config := apitest.Start(t, w)
	transport := &http.Transport{TLSClientConfig: apitest.TLS(t, config)}
	t.Cleanup(transport.CloseIdleConnections)
	return func(ctx context.Context, path, accept string) *http.Response {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+config.Addresses[0]+path, nil)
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

func addEvent(w *apitest.Backend, cluster, kind string) {
	w.Update(func(f *apitest.State) {
		f.Events = append(f.Events, model.Event{
			Index: f.LastIndex, At: apitest.FixedTime, Cluster: cluster, Kind: kind,
		})
	})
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
			return e.Kind
		}
		t.Fatal(lines.Err())
		return ""
	}
	if a, b := next(), next(); a != "cluster.created" || b != "primary.steady" {
		t.Fatalf("old events: %s, %s", a, b)
	}
	addEvent(w, "other", "not.ours")
	addEvent(w, "shop", "one")
	addEvent(w, "shop", "two")
	if a, b := next(), next(); a != "one" || b != "two" {
		t.Fatalf("new events: %s, %s", a, b)
	}
}

func TestServerSentEvents(t *testing.T) {
	w := apitest.New(t)
	response := start(t, w)(t.Context(), "/v1/events?follow=true&after=3", "text/event-stream")
	if got := response.Header.Get("Content-Type"); got != "text/event-stream" {
		t.Errorf("content type %s", got)
	}
	lines := bufio.NewScanner(response.Body)
	for _, want := range []string{"id: 5", "event: primary.steady", "data: {", "", "id: 5", "event: host.slow"} {
		if !lines.Scan() || !strings.HasPrefix(lines.Text(), want) {
			t.Fatalf("%q, want %q", lines.Text(), want)
		}
	}
}

func TestTruncatedSnapshotFails(t *testing.T) {
	options := apitest.New(t).Options()
	options.Snapshots = failingSnapshots{}
	dir := t.TempDir()
	authority := apitest.NewCA(t, dir)
	authority.Issue(t, "me")
	c, err := client.New(client.Config{
		Addresses: []string{authority.Serve(t, server.New(options))},
		CA:        dir + "/ca.pem", Cert: dir + "/me.pem", Key: dir + "/me-key.pem",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if n, err := c.SaveSnapshot(t.Context(), io.Discard); err == nil {
		t.Fatalf("%d bytes without an error", n)
	}
}

// failingSnapshots fails in the middle of Save.
type failingSnapshots struct{}

func (failingSnapshots) Save(_ context.Context, to io.Writer) error {
	if _, err := to.Write(make([]byte, 1<<16)); err != nil {
		return err
	}
	return io.ErrUnexpectedEOF
}

func (failingSnapshots) Restore(context.Context, io.Reader) error { return nil }
