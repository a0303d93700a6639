package server

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

const (
	maxBody    = 1 << 20 // of every request but a snapshot
	maxRestore = 1 << 30
	maxWait    = 60 * time.Second // that ?wait= may ask for
	maxWork    = 30 * time.Second // that any other request may take
)

// server holds the handlers.
type server struct {
	Options
	ready sync.Map // cluster → *discovery

	callers *limits // of requests
	guesses *limits // of wrong tokens, by address
}

// route is one operation of the API. openapi.yaml lists the same ones.
type route struct {
	method string
	path   string     // with the prefix, in the notation of http.ServeMux
	needs  model.Role // the least role; anybody: none
	serve  func(*server, http.ResponseWriter, *http.Request) error
}

// ofCluster says whether the operation is about the cluster that its path names.
func (r route) ofCluster() bool { return strings.HasPrefix(r.path, api.Prefix+"/clusters/{name}") }

// routes are all operations, and the role that each needs: docs/operations.md shows it by role.
func routes() []route {
	const cluster = "/clusters/{name}"
	list := []route{
		{"GET", "/clusters", model.Viewer, (*server).clusters},
		{"GET", cluster, model.Viewer, (*server).cluster},
		{"PUT", cluster, model.Operator, (*server).putCluster},
		{"DELETE", cluster, model.Operator, (*server).deleteCluster},
		{"POST", cluster + "/undelete", model.Operator, (*server).undelete},
		{"GET", cluster + "/endpoints", anybody, (*server).endpoints},
		{"GET", cluster + "/status", model.Viewer, (*server).status},
		{"GET", "/status", model.Viewer, (*server).statuses},
		{"POST", cluster + "/switchover", model.Operator, (*server).switchover},
		{"POST", cluster + "/failover", model.Operator, (*server).failover},
		{"POST", cluster + "/orders", model.Operator, (*server).orders},
		{"GET", cluster + "/users/{user}/password", model.Admin, (*server).password},
		{"POST", cluster + "/users/{user}/password", model.Admin, (*server).rotate},
		{"GET", cluster + "/view", model.Viewer, (*server).view},
		{"POST", "/apply", model.Viewer, (*server).apply}, // a dry run; else it asks for more
		{"GET", "/hosts", model.Viewer, (*server).hosts},
		{"POST", "/hosts", model.Admin, (*server).admit},
		{"POST", "/hosts/{name}/drain", model.Admin, (*server).drain},
		{"POST", "/hosts/{name}/undrain", model.Admin, (*server).undrain},
		{"DELETE", "/hosts/{name}", model.Admin, (*server).removeHost},
		{"POST", "/hosts/{name}/replaced", model.Admin, (*server).replaceHost},
		{"GET", "/servers", model.Viewer, (*server).servers},
		{"POST", "/servers/{name}/recover", model.Admin, (*server).recoverGroup},
		{"GET", "/events", model.Viewer, (*server).events},
		{"GET", "/settings", model.Viewer, (*server).settings},
		{"GET", "/settings/{key}", model.Viewer, (*server).setting},
		{"PUT", "/settings/{key}", model.Admin, (*server).putSetting},
		{"GET", "/audit", model.Admin, (*server).audit},
		{"GET", "/authority", model.Viewer, (*server).authority},
		{"PUT", "/authority", model.Admin, (*server).setCA},
		{"DELETE", "/certificates/{fingerprint}", model.Admin, (*server).revoke},
		{"GET", "/tokens", model.Admin, (*server).tokens},
		{"POST", "/tokens", model.Admin, (*server).createToken},
		{"DELETE", "/tokens/{name}", model.Admin, (*server).revokeToken},
		{"GET", "/snapshot", model.Admin, (*server).saveSnapshot},
		{"PUT", "/snapshot", model.Admin, (*server).restoreSnapshot},
		{"GET", "/version", anybody, (*server).version},
		{"GET", "/health", anybody, (*server).health},
		{"GET", "/openapi.yaml", anybody, (*server).openAPI},
	}
	for i := range list {
		list[i].path = api.Prefix + list[i].path
	}
	return list
}

// New serves the whole API. Everything but discovery, version, health and the OpenAPI document needs a token, or a
// client certificate that the TLS listener has verified (tls.VerifyClientCertIfGiven) and that Bearer knows.
func New(options Options) http.Handler { return handler(options, routes()) }

// Public serves only what needs no certificate, for a plain-HTTP listener.
func Public(options Options) http.Handler {
	var public []route
	for _, r := range routes() {
		if r.needs == anybody {
			public = append(public, r)
		}
	}
	return handler(options, public)
}

// handler puts the routes into a mux, and the errors of the mux into our shape.
func handler(options Options, list []route) http.Handler {
	s, mux := &server{Options: options}, http.NewServeMux()
	s.callers, s.guesses = newLimits(rate.Limit(s.Requests), 2*s.Requests), newLimits(wrongTokenRate, wrongTokens)
	allowed := map[string][]string{}
	for _, r := range list {
		mux.HandleFunc(r.method+" "+r.path, s.wrap(r))
		allowed[r.path] = append(allowed[r.path], r.method)
	}
	for path, methods := range allowed {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Allow", strings.Join(methods, ", "))
			s.fail(w, r, &statusError{http.StatusMethodNotAllowed, model.Errorf(model.CodeInvalid,
				"%s is not possible here, only %s", r.Method, strings.Join(methods, ", "))})
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		e := model.Errorf(model.CodeNotFound, "there is no %s", r.URL.Path)
		var paths []string
		for path := range allowed {
			paths = append(paths, path)
		}
		if near := nearestPath(r.URL.Path, paths); near != "" {
			_ = e.WithHint("did you mean %s?", near)
		} else {
			_ = e.WithHint("%s/openapi.yaml lists what there is", api.Prefix)
		}
		s.fail(w, r, e)
	})
	return mux
}

// wrap is what all handlers have in common: who may ask, how long, how much, and errors.
func (s *server) wrap(r route) http.HandlerFunc {
	if r.needs == anybody {
		return func(w http.ResponseWriter, request *http.Request) {
			if err := r.serve(s, w, request); err != nil {
				s.fail(w, request, err)
			}
		}
	}
	return func(w http.ResponseWriter, request *http.Request) {
		caller, err := s.known(w, request, r.needs)
		if err != nil {
			s.fail(w, request, err)
			return
		}
		asking := s.begin(request, caller, r)
		defer func() { s.conclude(w, asking, err) }()
		if err = allow(caller, r.needs, r.ofCluster() || r.path == api.Prefix+"/apply"); err != nil {
			s.fail(w, request, err)
			return
		}
		request = request.WithContext(context.WithValue(request.Context(), askingKey{}, asking))
		limit := int64(maxBody)
		if strings.HasSuffix(r.path, "/snapshot") {
			limit = maxRestore
		} else if r.path != api.Prefix+"/events" { // which may be followed for ever
			ctx, cancel := context.WithTimeout(request.Context(), maxWait+maxWork)
			defer cancel()
			request = request.WithContext(ctx)
		}
		request.Body = http.MaxBytesReader(w, request.Body, limit)
		if err = r.serve(s, w, request); err != nil {
			s.fail(w, request, err)
		}
	}
}

// nearestPath compares paths of as many parts, where a parameter is whatever stands in its place.
func nearestPath(path string, patterns []string) string {
	parts := strings.Split(path, "/")
	var candidates []string
	for _, pattern := range patterns {
		of := strings.Split(pattern, "/")
		if len(of) != len(parts) {
			continue
		}
		for i := range of {
			if strings.HasPrefix(of[i], "{") {
				of[i] = parts[i]
			}
		}
		candidates = append(candidates, strings.Join(of, "/"))
	}
	if near := model.Nearest(path, candidates); near != path {
		return near
	}
	return ""
}
