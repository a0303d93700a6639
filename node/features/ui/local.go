package ui

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

const (
	maxBody        = 1 << 20
	launchValidity = time.Minute
)

// Local serves the console on the loopback interface, where browsers need no certificate, and passes its API requests
// on with the credentials of a client.
//
// Other users of the machine and web pages can reach the port too. Every API request must therefore carry a random
// key, which the console takes from the fragment of its URL.
type Local struct {
	api      *client.Client
	listener net.Listener
	page     string // where the console starts
	key      string

	launchCode string
	launchBy   time.Time
	launched   atomic.Bool
}

// Listen opens port on 127.0.0.1, or any free port for 0. The console starts on the page of cluster, unless it is "".
// It returns CodeInvalid if the port cannot be opened.
func Listen(c *client.Client, port uint, cluster string) (*Local, error) {
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, model.Invalid("port", "%w", err).WithHint("choose another port, or omit it")
	}

	l := &Local{
		api:        c,
		listener:   listener,
		page:       "/clusters",
		key:        rand.Text(),
		launchCode: rand.Text(),
		launchBy:   time.Now().Add(launchValidity),
	}
	if cluster != "" {
		l.page += "/" + url.PathEscape(cluster)
	}
	return l, nil
}

// URL returns the address of the console. It contains the key.
func (l *Local) URL() string {
	return "http://" + l.listener.Addr().String() + Path + "#" + l.page + "?key=" + l.key
}

// LaunchURL returns an address that redirects to URL once, within a minute. It is meant for a browser's command line,
// which other users can read.
func (l *Local) LaunchURL() string {
	return "http://" + l.listener.Addr().String() + "/launch/" + l.launchCode
}

// Serve serves until ctx is canceled, and then returns nil. If the listener fails earlier, it returns that error. The
// port is closed in either case.
func (l *Local) Serve(ctx context.Context) error {
	mux := http.NewServeMux()
	for pattern, page := range pages() {
		mux.Handle(pattern, page)
	}
	mux.HandleFunc("GET /launch/{code}", l.launch)
	mux.HandleFunc(api.Prefix+"/", l.relay)

	s := &http.Server{
		Handler:           requireLoopbackHost(http.NewCrossOriginProtection().Handler(mux)),
		ReadHeaderTimeout: 5 * time.Second,
	}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	if err := s.Serve(l.listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// requireLoopbackHost defeats DNS rebinding, in which another site points its own name at 127.0.0.1. The port is not
// checked, because an SSH tunnel may change it.
func requireLoopbackHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := (&url.URL{Host: r.Host}).Hostname(); host != "127.0.0.1" && host != "localhost" {
			http.Error(w, "use the link that pgctl ui printed", http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

func (l *Local) launch(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	if !equal(r.PathValue("code"), l.launchCode) || time.Now().After(l.launchBy) || l.launched.Swap(true) {
		http.Error(w, "This link has expired or was already used. Open the link that pgctl ui printed.", http.StatusGone)
		return
	}
	http.Redirect(w, r, l.URL(), http.StatusSeeOther)
}

func (l *Local) relay(w http.ResponseWriter, r *http.Request) {
	setSecurityHeaders(w.Header())
	w.Header().Set("Cache-Control", "no-store")
	if !equal(r.Header.Get("Authorization"), "Bearer "+l.key) {
		writeError(w, http.StatusUnauthorized, model.Errorf(model.CodeUnauthorized, "the key is missing or outdated").
			WithHint("open the link that pgctl ui printed"))
		return
	}
	body, err := untrusted.ReadAll(r.Body, maxBody)
	if err != nil {
		writeError(w, http.StatusBadRequest, model.Errorf(model.CodeInvalid, "cannot read request body: %w", err))
		return
	}

	path := strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix)
	response, err := l.api.Relay(r.Context(), r.Method, path, r.URL.Query(), body)
	if err != nil {
		e := model.AsError(err)
		status := server.StatusOf(e.Code)
		if status == http.StatusUnauthorized { // would make the console drop the key, which is not at fault
			status = http.StatusForbidden
		}
		writeError(w, status, e)
		return
	}
	defer response.Body.Close()

	for _, name := range []string{"Content-Type", api.HeaderNoQuorum} {
		w.Header()[name] = response.Header[name]
	}
	if _, err := io.Copy(w, response.Body); err != nil {
		panic(http.ErrAbortHandler) // so that the browser cannot mistake a partial response for a complete one
	}
}

func writeError(w http.ResponseWriter, status int, e *model.Error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(e) // fails only if the browser has disconnected
}
