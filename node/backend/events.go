package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

const (
	defaultEvents       = 200
	maxEvents           = 1000 // that a stream or a status reads at once
	defaultAuditEntries = 200
)

func (h *handlers) listEvents(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	after, err := server.ParseUint(query.Get("after"), "after")
	if err != nil {
		return err
	}
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		after, err = server.ParseUint(last, "Last-Event-ID")
		if err != nil {
			return err
		}
	}
	since, limit, err := server.ReadRecent(r, defaultEvents)
	if err != nil {
		return err
	}
	follow, err := server.ParseBool(query.Get("follow"), "follow")
	if err != nil {
		return err
	}

	cluster := query.Get("cluster")
	view, err := server.ReadView(r, cluster)
	if err != nil {
		return err
	}
	// Events outlive their cluster, so a name is unknown only if it has no events either.
	if _, ok := view.Cluster(cluster); cluster != "" && !ok && len(view.Events(0, cluster, 1)) == 0 {
		return view.NotFound(cluster)
	}

	view, err = server.Select(w, r, view)
	if err != nil {
		return err
	}

	list, omitted := view.EventsSince(since, after, cluster, limit)
	if follow {
		streamEvents(w, r, view, list, after)
		return nil
	}
	m := view.Meta
	return server.WriteJSON(w, m, api.Events{Meta: m, Events: append([]model.Event{}, list...), Omitted: omitted})
}

// streamEvents sends list and all later events, as JSON lines or server-sent events, until the client
// disconnects or the daemon stops. Errors only end the stream, because the status has already been sent.
func streamEvents(w http.ResponseWriter, r *http.Request, view server.View, list []model.Event, after uint64) {
	sse := server.WantsEventStream(r)
	cluster := r.URL.Query().Get("cluster")
	contentType := "application/x-ndjson"
	if sse {
		contentType = server.EventStream
	}
	server.SetHeaders(w, view.Meta, contentType)
	w.Header().Set("Cache-Control", "no-store")

	for {
		text, err := encodeEvents(list, sse)
		if err != nil || !server.Send(w, text) {
			return
		}

		if len(list) > 0 {
			after = list[len(list)-1].Index
		} else {
			after = max(after, view.Meta.Index, 1)
			if !pause(r, cluster, view.Meta.Index, server.KeepAlive) {
				return
			}
		}

		latest, err := server.CurrentView(r.Context(), false)
		if err != nil {
			return
		}
		view = latest.SelectedAs(view)
		list = view.Events(after, cluster, maxEvents)
	}
}

// pause holds a stream until the cluster has a change newer than index, or for at most limit. It returns false if the
// client has disconnected or the daemon is shutting down.
func pause(r *http.Request, cluster string, index uint64, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(r.Context(), limit)
	defer cancel()
	err := server.AwaitChange(ctx, cluster, index)
	return r.Context().Err() == nil && (err == nil || ctx.Err() != nil)
}

// encodeEvents returns list as part of a stream, or a keep-alive line if list is empty.
func encodeEvents(list []model.Event, sse bool) (string, error) {
	var text []byte
	for _, e := range list {
		body, err := json.Marshal(e)
		if err != nil {
			return "", err
		}
		if sse {
			text = fmt.Appendf(text, "id: %d\nevent: %s\ndata: %s\n\n", e.Index, e.Kind, body)
		} else {
			text = fmt.Appendf(text, "%s\n", body)
		}
	}
	return cmp.Or(string(text), "\n"), nil
}

func (h *handlers) listAuditEntries(w http.ResponseWriter, r *http.Request) error {
	since, limit, err := server.ReadRecent(r, defaultAuditEntries)
	if err != nil {
		return err
	}
	view, err := server.ReadView(r, "")
	if err != nil {
		return err
	}

	cluster := r.URL.Query().Get("cluster")
	caller := r.URL.Query().Get("caller")
	entries := []model.AuditEntry{}
	for e := range view.State.AuditEntriesAfter(0) {
		if (cluster == "" || e.Cluster == cluster) && (caller == "" || e.Caller.Name == caller) && !e.At.Before(since) {
			entries = append(entries, e)
		}
	}

	omitted := max(0, len(entries)-limit)
	return server.WriteJSON(w, view.Meta, api.AuditLog{Meta: view.Meta, Entries: entries[omitted:], Omitted: omitted})
}
