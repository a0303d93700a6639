package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const (
	// maxWatchers limits the streams of a listener. They need no credentials, and must leave connections for requests.
	maxWatchers = 4096
	// staleAfter is the age of the local state at which watchers are told that it may be outdated.
	staleAfter = 2 * time.Second
)

func wantsEventStream(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// routingKey returns a value that changes when clients should connect elsewhere. It ignores the replication lag.
func routingKey(e api.Endpoints) (string, error) {
	e.Meta, e.Standbys = api.Meta{}, append([]api.Endpoint(nil), e.Standbys...)
	for i := range e.Standbys {
		e.Standbys[i].LagBytes = nil
	}
	key, err := json.Marshal(e)
	return string(key), err
}

// watchEndpoints sends the endpoints as server-sent events: at once, whenever their routingKey changes, and when the
// local state becomes stale or current again. Nothing is queued. A slow client skips intermediate values, and one that
// stops reading is dropped. Errors after the first event only end the stream.
func (s *server) watchEndpoints(w http.ResponseWriter, r *http.Request) error {
	defer s.watchers.Add(-1)
	if s.watchers.Add(1) > maxWatchers {
		return model.Errorf(model.CodeUnavailable, "this daemon already has %d watchers", maxWatchers).
			WithHint("connect to another daemon, or poll")
	}
	plain := r.Clone(r.Context()) // all watchers of a cluster detect changes in one cached response
	plain.URL.RawQuery = ""
	if _, _, err := s.currentEndpoints(r); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	control := http.NewResponseController(w)
	var key string
	var stale bool
	var sentAt time.Time
	for {
		index, _ := s.State.Index()
		d, age, err := s.currentEndpoints(plain)
		if err != nil {
			return nil
		}
		var message string
		if d.key != key || stale != (age > staleAfter) {
			key, stale = d.key, age > staleAfter
			if d, age, err = s.currentEndpoints(r); err != nil {
				return nil
			}
			message = fmt.Sprintf("id: %s\nevent: endpoints\ndata: %s%d}\n\n", d.header[0], d.body, age.Milliseconds())
		} else if time.Since(sentAt) > keepAlive {
			message = ":\n\n"
		}
		if message != "" {
			sentAt = time.Now()
			_ = control.SetWriteDeadline(sentAt.Add(writeTimeout)) // not supported by httptest.ResponseRecorder
			if _, err := io.WriteString(w, message); err != nil || control.Flush() != nil {
				return nil
			}
		}
		// A primary that closes or opens in place shows only in heartbeats, so the store does not announce everything.
		ctx, cancel := context.WithTimeout(r.Context(), endpointsTTL)
		err = s.State.Wait(ctx, r.PathValue("name"), index)
		expired := ctx.Err() != nil
		cancel()
		if r.Context().Err() != nil || err != nil && !expired {
			return nil
		}
	}
}
