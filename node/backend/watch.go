package backend

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/node/server"
)

// staleAfter is the age of the local state at which watchers are told that it may be outdated.
const staleAfter = 2 * time.Second

// routingKey returns a value that changes when clients should connect elsewhere. It ignores the replication lag.
func routingKey(e api.Endpoints) (string, error) {
	e.Meta = api.Meta{}
	e.Standbys = append([]api.Endpoint(nil), e.Standbys...)
	for i := range e.Standbys {
		e.Standbys[i].LagBytes = nil
	}
	key, err := json.Marshal(e)
	return string(key), err
}

// watchEndpoints sends the endpoints as server-sent events: at once, whenever their routingKey changes, and when the
// local state becomes stale or current again. Nothing is queued. A slow client skips intermediate values, and one that
// stops reading is dropped. Errors after the first event only end the stream.
func (h *handlers) watchEndpoints(w http.ResponseWriter, r *http.Request) error {
	done, err := server.AdmitWatcher(r)
	if err != nil {
		return err
	}
	defer done()

	plain := r.Clone(r.Context()) // all watchers of a cluster detect changes in one cached response
	plain.URL.RawQuery = ""
	if _, _, err := h.currentEndpoints(r); err != nil {
		return err
	}
	w.Header().Set("Content-Type", server.EventStream)
	w.Header().Set("Cache-Control", "no-store")

	var key string
	var stale bool
	var sentAt time.Time
	for {
		index := h.Store.State().Index()
		d, age, err := h.currentEndpoints(plain)
		if err != nil {
			return nil
		}

		var message string
		if d.key != key || stale != (age > staleAfter) {
			key = d.key
			stale = age > staleAfter
			d, age, err = h.currentEndpoints(r)
			if err != nil {
				return nil
			}
			message = fmt.Sprintf("id: %s\nevent: endpoints\ndata: %s%d}\n\n", d.header[0], d.body, age.Milliseconds())
		} else if time.Since(sentAt) > server.KeepAlive {
			message = ":\n\n"
		}
		if message != "" {
			sentAt = time.Now()
			if !server.Send(w, message) {
				return nil
			}
		}

		// A primary that closes or opens in place shows only in heartbeats, so the store does not announce everything.
		if !pause(r, r.PathValue("name"), index, endpointsTTL) {
			return nil
		}
	}
}
