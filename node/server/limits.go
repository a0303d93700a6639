package server

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/pgctl/pgctl/internal/connlimit"
	"github.com/pgctl/pgctl/model"
)

// What a daemon does at once for one team, or for one caller without a team; see model.Caller.Share. Admins are exempt.
const (
	maxReadsOfShare  = 256 // further ones are refused, since streams and blocking queries take long
	maxWritesOfShare = 16  // further ones wait before their body is read
	maxPlansOfShare  = 2
	maxPlans         = 4
)

// Limits of the streams and blocking queries that need no credentials.
const (
	maxWatchers          = 4096
	maxWatchersOfAddress = 1024
)

// counter counts running requests by key.
type counter struct {
	mu    sync.Mutex
	byKey map[string]int
	total int
}

// add counts a request until done is called, unless that would exceed a limit.
func (c *counter) add(key string, limit, total int) (done func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key] >= limit || c.total >= total {
		return nil, false
	}

	if c.byKey == nil {
		c.byKey = map[string]int{}
	}
	c.byKey[key]++
	c.total++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.total--
		c.byKey[key]--
		if c.byKey[key] == 0 {
			delete(c.byKey, key)
		}
	}, true
}

type connKey struct{}

// ConnContext is the function of that name for an http.Server whose listener has [connlimit.Limits]. It lets the API
// count a connection as the caller's once that has authenticated.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// ExemptConnection frees the connection of r from the limits of its listener.
func ExemptConnection(r *http.Request) { assignConnection(r, "") }

func assignConnection(r *http.Request, group string) {
	if c, ok := r.Context().Value(connKey{}).(net.Conn); ok {
		connlimit.Assign(c, group)
	}
}

// admit counts r against the share of its caller until done is called.
func (s *server) admit(w http.ResponseWriter, r *http.Request, info *requestInfo) (done func(), err error) {
	if info.internal {
		return func() {}, nil
	}
	if info.caller.IsAdmin() {
		ExemptConnection(r)
		return func() {}, nil
	}

	share := info.caller.Share()
	assignConnection(r, "caller "+share)
	if r.Method != http.MethodGet {
		return s.writes.Acquire(r.Context(), share)
	}
	done, ok := s.reads.add(share, maxReadsOfShare, 64*maxReadsOfShare)
	if !ok {
		return nil, tooManyRequests(w, "%s has %d open requests on this daemon", share, maxReadsOfShare)
	}
	return done, nil
}

// AdmitPlan waits until r may parse or plan a manifest, which takes memory and starts processes. It first reads the
// body into memory, so that a slow client holds no slot. The caller must call release, and may do so more than once. It
// fails like [ReadBody], or like [share.Slots.Acquire] if the request ends while it waits.
func AdmitPlan(r *http.Request) (release func(), err error) {
	info := requestInfoFrom(r.Context())
	if info.caller.IsAdmin() {
		return func() {}, nil
	}

	body, err := ReadBody(r)
	if err != nil {
		return nil, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return info.server.plans.Acquire(r.Context(), info.caller.Share())
}

// AdmitWatcher counts a stream of an [Anonymous] route against the listener's limits until done is called. It fails
// with model.CodeUnavailable if there are too many, in all or from the client's address.
func AdmitWatcher(r *http.Request) (done func(), err error) {
	address := connlimit.AddressGroup(r.RemoteAddr)
	done, ok := requestInfoFrom(r.Context()).server.watchers.add(address, maxWatchersOfAddress, maxWatchers)
	if !ok {
		return nil, model.Errorf(model.CodeUnavailable, "this daemon has too many watchers, in all or from %s", address).
			WithHint("connect to another daemon, or poll")
	}
	return done, nil
}

// serveAnonymous limits the requests without credentials that wait, or that involve the Raft leader.
func (s *server) serveAnonymous(w http.ResponseWriter, r *http.Request, route Route) error {
	if r.URL.RawQuery != "" {
		query := r.URL.Query()
		address := connlimit.AddressGroup(r.RemoteAddr)
		if query.Has("consistent") && !s.consistentReads.limiter(address).Allow() {
			return tooManyRequests(w, "too many consistent reads from %s", address)
		}
		if query.Has("wait") {
			done, err := AdmitWatcher(r)
			if err != nil {
				return err
			}
			defer done()
		}
	}

	r.Body = http.MaxBytesReader(w, r.Body, maxAnonymousBody)
	return route.Handler(w, r)
}
