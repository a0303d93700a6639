package server_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

func TestFeatureRouteScopeAndLimits(t *testing.T) {
	store := apitest.New(t).Store
	addToken(t, store, model.Operator, "ours", "acme", time.Hour)
	addToken(t, store, model.Operator, "theirs", "ecom", time.Hour)
	options := apitest.On(t, store).Options()
	options.Routes = []server.Route{{
		Method: "POST", Path: "/clusters/{name}/example", Role: model.Operator,
		Scope: server.ScopeCluster, Timeout: time.Second, MaxBody: 4,
		Handler: func(_ http.ResponseWriter, r *http.Request) error {
			if deadline, ok := r.Context().Deadline(); !ok || time.Until(deadline) > time.Second {
				t.Errorf("deadline = %v, want one within the route's timeout", deadline)
			}
			return server.ReadJSON(r, new(int))
		},
	}}
	h := server.New(options)
	for _, c := range []struct {
		token, body string
		status      int
	}{
		{"ours", "1234", http.StatusOK},
		{"ours", "12345", http.StatusRequestEntityTooLarge},
		{"theirs", "1234", http.StatusNotFound},
	} {
		w := apitest.DoWithAuth(h, "Bearer "+c.token, "POST", "/v1/clusters/shop/example", c.body)
		if w.Code != c.status {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
}

func TestRouteWithoutRolePanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("New accepted a route without a role")
		}
	}()
	server.New(server.Options{Routes: []server.Route{{Method: "GET", Path: "/example"}}})
}

// A handler that reads the store of a starting daemon would answer "not found", which clients take as final.
func TestStartingDaemonPlansNoChange(t *testing.T) {
	options := apitest.On(t, storetest.New(t)).Options()
	options.CaughtUp = func() bool { return false }
	options.Routes = []server.Route{{
		Method: "POST", Path: "/clusters/{name}/example", Role: model.Operator, Scope: server.ScopeCluster,
		Handler: func(http.ResponseWriter, *http.Request) error { return model.Errorf(model.CodeNotFound, "no cluster") },
	}}
	if w := apitest.Do(server.New(options), "POST", "/v1/clusters/shop/example", ""); w.Code != 503 {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
}
