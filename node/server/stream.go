package server

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	// KeepAlive is the interval at which an idle stream must send something.
	KeepAlive = 15 * time.Second
	// EventStream is the content type of server-sent events.
	EventStream = "text/event-stream"

	writeTimeout = 30 * time.Second // a client that stops reading is dropped after this
	// maxWatchers limits the streams of a listener that need no credentials. They must leave connections for requests.
	maxWatchers = 4096
)

// WantsEventStream reports whether r asks for server-sent events.
func WantsEventStream(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), EventStream)
}

// Send writes text to a stream and flushes it. It returns false if the client has disconnected or stopped reading.
func Send(w http.ResponseWriter, text string) bool {
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // not supported by httptest.ResponseRecorder
	_, err := io.WriteString(w, text)
	return err == nil && control.Flush() == nil
}

// AdmitWatcher counts the stream of an [Anonymous] route against the listener's limit until done is called.
func AdmitWatcher(ctx context.Context) (done func(), err error) {
	watchers := &requestInfoFrom(ctx).server.watchers
	if watchers.Add(1) > maxWatchers {
		watchers.Add(-1)
		return nil, model.Errorf(model.CodeUnavailable, "this daemon already has %d watchers", maxWatchers).
			WithHint("connect to another daemon, or poll")
	}
	return func() { watchers.Add(-1) }, nil
}
