package server

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"

	"github.com/pgctl/pgctl/model"
)

// internalCaller is a part of the daemon that calls the API. It travels in the context, which no client can reach.
type internalCaller struct {
	caller model.Caller
	from   string
}

type internalCallerKey struct{}

// WithCaller returns a context whose requests through [Transport] have the rights of caller. They are not rate
// limited, and only those that change something are audited, with from in place of a client address.
func WithCaller(ctx context.Context, caller model.Caller, from string) context.Context {
	return context.WithValue(ctx, internalCallerKey{}, internalCaller{caller, from})
}

// IsInternal reports whether the request in ctx comes from a part of the daemon; see [WithCaller].
func IsInternal(ctx context.Context) bool { return requestInfoFrom(ctx).internal }

func internalCallerOf(r *http.Request) (internalCaller, bool) {
	c, ok := r.Context().Value(internalCallerKey{}).(internalCaller)
	return c, ok
}

// Transport calls an API handler in the same goroutine. It does not support streams.
type Transport struct {
	Handler http.Handler
}

// RoundTrip implements [http.RoundTripper].
func (t Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	served := r.Clone(r.Context())
	if served.Body == nil {
		served.Body = http.NoBody
	}
	defer served.Body.Close()

	w := &bufferedResponse{header: http.Header{}}
	t.Handler.ServeHTTP(w, served)
	if w.status >= http.StatusBadRequest && r.Context().Err() == context.Canceled { // the caller has given up
		return nil, context.Canceled
	}
	return &http.Response{
		StatusCode: cmp.Or(w.status, http.StatusOK), Header: w.header, Body: io.NopCloser(w), Request: r,
	}, nil
}

type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *bufferedResponse) Header() http.Header { return w.header }

func (w *bufferedResponse) WriteHeader(status int) { w.status = status }
