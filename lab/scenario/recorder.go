package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/promise"
	"github.com/pgctl/pgctl/model"
)

const (
	statusInterval = time.Second
	patience       = 3 * time.Second // of a new client, and for the status
	webhookPort    = 9000
)

// recorder guards the timeline of the current scenario.
type recorder struct {
	mu       sync.Mutex
	timeline promise.Timeline
}

// record calls change with the current time, which keeps the timeline in order.
func (r *recorder) record(change func(t *promise.Timeline, now time.Time)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.timeline, time.Now())
}

// soFar returns the timeline as if it ended now.
func (r *recorder) soFar() promise.Timeline {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.timeline
	t.Ended = time.Now()
	return t
}

// ServeHTTP receives the requests of a webhook.
func (r *recorder) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var body api.Events
	if err := json.NewDecoder(request.Body).Decode(&body); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	r.record(func(t *promise.Timeline, now time.Time) {
		for _, e := range body.Events {
			t.Deliveries = append(t.Deliveries, promise.Delivery{At: now, Event: e})
		}
	})
}

// ensureWebhook sends the default events of the installation to the recorder, until the Env is closed.
func (env *Env) ensureWebhook(ctx context.Context) error {
	if env.receiver != nil {
		return nil
	}
	listener, err := env.Lab.Listen(env.Lab.Client(), webhookPort)
	if err != nil {
		return err
	}
	env.receiver = &http.Server{Handler: &env.recorder, ReadHeaderTimeout: attemptTimeout}
	env.receiving.Go(func() { _ = env.receiver.Serve(listener) })

	address := netip.AddrPortFrom(env.Lab.Client().Address, webhookPort)
	request := api.WebhookRequest{URL: "http://" + address.String(), Format: api.WebhookJSON}
	return env.poll(ctx, "the webhook to be set", func(ctx context.Context) error {
		_, err := env.api.PutWebhook(ctx, model.Installation, request)
		return err
	})
}

// logf reports progress, also in the timeline.
func (r *run) logf(format string, args ...any) {
	r.Env.logf(format, args...)
	r.recorder.record(func(t *promise.Timeline, now time.Time) {
		t.Notes = append(t.Notes, promise.Note{At: now, Text: "lab      " + fmt.Sprintf(format, args...)})
	})
}

// startRecording tries new connections and asks each server for the status, until stop is called.
func (r *run) startRecording(ctx context.Context) (stop func()) {
	r.recorder.record(func(t *promise.Timeline, now time.Time) { t.Began = now })

	running, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	repeat := func(interval time.Duration, do func()) {
		tasks.Go(func() {
			for running.Err() == nil {
				tasks.Go(do) // one that hangs must not delay the next
				_ = harness.Sleep(running, interval)
			}
		})
	}

	repeat(promise.AttemptInterval, func() { r.recordAttempt(ctx) })
	for server := range r.serverAPIs {
		repeat(statusInterval, func() { r.recordStatus(ctx, server) })
	}
	return func() {
		cancel()
		tasks.Wait()
	}
}

func (r *run) recordAttempt(ctx context.Context) {
	err := r.commitAsNewClient(ctx)
	r.recorder.record(func(t *promise.Timeline, now time.Time) {
		t.Attempts = append(t.Attempts, promise.Attempt{At: now, Error: errorText(err)})
	})
}

func (r *run) recordStatus(ctx context.Context, server string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	status, err := r.serverAPIs[server].Status(ctx, r.cluster, client.ReadOptions{})
	r.recorder.record(func(t *promise.Timeline, now time.Time) {
		t.Samples = append(t.Samples, promise.Sample{
			At: now, Server: server, Error: errorText(err),
			Health: status.Health, Problems: status.Problems, Activity: status.Activity,
		})
	})
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// commitAsNewClient logs in as the application and, unless the writer is paused, commits a row.
func (r *run) commitAsNewClient(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	config := r.application.Copy()
	if r.applicationRoute() == viaHostList { // a dead host must not delay the next
		config.DialFunc = dialWithin(r.Lab, connectTimeout)
	}
	if r.paused.Load() {
		return commit(ctx, config, "")
	}
	return commit(ctx, config, "insert into new_clients default values")
}

// commit logs in and runs a statement, unless that is empty. It fails if the commit did not wait for the standbys. It
// changes config.
func commit(ctx context.Context, config *pgx.ConnConfig, statement string) error {
	var unreplicated error
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if strings.Contains(n.Message, "wait for synchronous replication") {
			unreplicated = errors.New(n.Message)
		}
	}
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()

	if statement == "" {
		return nil
	}
	_, err = conn.Exec(ctx, statement)
	return errors.Join(err, unreplicated)
}

// finishTimeline waits for the events about the last outage, and returns the timeline. If the events cannot be read, it
// returns the rest with an error.
func (r *run) finishTimeline(ctx context.Context) (promise.Timeline, error) {
	_ = harness.Sleep(ctx, time.Until(r.recorder.soFar().EventsDue())) // the request below fails too
	t := r.recorder.soFar()

	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	events, err := r.api.Events(ctx, "", r.since)

	foreign := func(e model.Event) bool { return e.Index <= r.since || (e.Cluster != "" && e.Cluster != r.cluster) }
	t.Events = slices.DeleteFunc(events.Events, foreign)
	t.Deliveries = slices.DeleteFunc(slices.Clone(t.Deliveries), func(d promise.Delivery) bool { return foreign(d.Event) })
	return t, err
}
