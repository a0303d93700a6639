package server

import (
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	// KeepAlive is the interval at which an idle stream must send something.
	KeepAlive = 15 * time.Second
	// EventStream is the content type of server-sent events.
	EventStream = "text/event-stream"

	writeTimeout = 30 * time.Second // a client that stops reading is dropped after this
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
