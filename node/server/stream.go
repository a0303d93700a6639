package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const (
	defaultEvents = 200
	maxEvents     = 1000
	keepAlive     = 15 * time.Second // interval of empty lines on an idle stream
	writeTimeout  = 30 * time.Second // a client that stops reading is dropped after this
)

func (s *server) listEvents(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	after, err := parseUint(query.Get("after"), "after")
	if err != nil {
		return err
	}
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		if after, err = parseUint(last, "Last-Event-ID"); err != nil {
			return err
		}
	}
	limit, err := parseUint(query.Get("limit"), "limit")
	if err != nil {
		return err
	}
	if limit == 0 {
		limit = defaultEvents
	}
	follow, err := parseBool(query.Get("follow"), "follow")
	if err != nil {
		return err
	}
	cluster := query.Get("cluster")
	state, err := s.requestedState(r, cluster)
	if err != nil {
		return err
	}
	// Events outlive their cluster, so a name is unknown only if it has no events either.
	list := state.Events(after, cluster, int(min(limit, maxEvents)))
	if _, ok := state.Cluster(cluster); cluster != "" && !ok && len(state.Events(0, cluster, 1)) == 0 {
		return clusterNotFound(state, cluster)
	}
	if follow {
		return s.streamEvents(w, r, state, list, after)
	}
	m := metaOf(state)
	return WriteJSON(w, m, api.Events{Meta: m, Events: append([]model.Event{}, list...)})
}

// streamEvents sends list and all later events, as JSON lines or server-sent events, until the client
// disconnects or the daemon stops. Errors only end the stream, because the status has already been sent.
func (s *server) streamEvents(
	w http.ResponseWriter, r *http.Request, state State, list []model.Event, after uint64,
) error {
	sse := wantsEventStream(r)
	m := metaOf(state)
	w.Header().Set(api.HeaderIndex, fmt.Sprint(m.Index))
	w.Header().Set(api.HeaderAge, fmt.Sprint(m.AgeMs))
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "application/x-ndjson")
	if sse {
		w.Header().Set("Content-Type", "text/event-stream")
	}
	control, cluster := http.NewResponseController(w), r.URL.Query().Get("cluster")
	for {
		_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // not supported by httptest.ResponseRecorder
		if err := writeEvents(w, list, sse); err != nil {
			return nil
		}
		if err := control.Flush(); err != nil {
			return nil
		}
		index, _ := state.Index()
		if len(list) > 0 {
			after = list[len(list)-1].Index
		} else {
			ctx, cancel := context.WithTimeout(r.Context(), keepAlive)
			err := s.State.Wait(ctx, cluster, index)
			cancel()
			if r.Context().Err() != nil {
				return nil
			}
			if err != nil && ctx.Err() == nil {
				return nil // the daemon is shutting down
			}
			after = max(after, 1)
		}
		var err error
		if state, err = s.visibleState(r.Context(), false); err != nil {
			return nil
		}
		list = state.Events(after, cluster, maxEvents)
	}
}

// writeEvents writes list, or a keep-alive line if list is empty.
func writeEvents(w http.ResponseWriter, list []model.Event, sse bool) error {
	if len(list) == 0 {
		_, err := w.Write([]byte("\n"))
		return err
	}
	for _, e := range list {
		body, err := json.Marshal(e)
		if err != nil {
			return err
		}
		if sse {
			_, err = fmt.Fprintf(w, "id: %d\nevent: %s\ndata: %s\n\n", e.Index, e.Kind, body)
		} else {
			_, err = fmt.Fprintf(w, "%s\n", body)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *server) saveSnapshot(w http.ResponseWriter, r *http.Request) error {
	m := s.currentMeta()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set(api.HeaderIndex, fmt.Sprint(m.Index))
	w.Header().Set(api.HeaderAge, fmt.Sprint(m.AgeMs))
	counted := &countingWriter{ResponseWriter: w}
	err := s.Snapshots.Save(r.Context(), counted)
	if err != nil && counted.written > 0 {
		s.Log.Error("failed to send snapshot", "error", err)
		panic(http.ErrAbortHandler) // so that the client cannot mistake a partial snapshot for a complete one
	}
	return err
}

// countingWriter counts the bytes of a response body.
type countingWriter struct {
	http.ResponseWriter
	written int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.ResponseWriter.Write(p)
	c.written += int64(n)
	return n, err
}

func (s *server) restoreSnapshot(w http.ResponseWriter, r *http.Request) error {
	// Uploading a large snapshot can exceed the HTTP server's read timeout.
	err := http.NewResponseController(w).SetReadDeadline(time.Time{})
	if err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	if err := s.Snapshots.Restore(r.Context(), r.Body); err != nil {
		return err
	}
	return WriteChanged(w, s.currentMeta().Index, "state restored; the leadership of every cluster is unknown "+
		"until its primary confirms it or an operator runs pgctl failover")
}
