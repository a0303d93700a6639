package server_test

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
)

// The fixture maps every certificate to an admin, so the role plays no part in this.
func TestHostCertificateOnlyShowsStatus(t *testing.T) {
	f := newAccessFixture(t, []model.Caller{{}})
	handler := server.New(f.Options())
	certificate := &x509.Certificate{URIs: []*url.URL{{Scheme: "pgctl", Host: "server", Path: "/db1"}}}

	var open []string
	for _, route := range allRoutes() {
		if route.Role == server.Anonymous {
			continue
		}
		r := httptest.NewRequest(route.Method, "/v1"+f.paths.Replace(route.Path), strings.NewReader("{}"))
		r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{certificate}}}
		w := httptest.NewRecorder()
		if handler.ServeHTTP(w, r); w.Code != http.StatusForbidden {
			open = append(open, route.Method+" "+route.Path)
		}
	}

	slices.Sort(open)
	want := []string{
		"GET /capacity", "GET /clusters", "GET /clusters/{name}", "GET /clusters/{name}/status", "GET /hosts", "GET /load",
		"GET /servers", "GET /status",
	}
	if !slices.Equal(open, want) {
		t.Errorf("a host may use %q, want %q", open, want)
	}
}

func TestBriefTokenIsNotAnnounced(t *testing.T) {
	b := apitest.New(t)
	addToken(t, b.Store, model.Viewer, "brief", "", time.Minute)
	addToken(t, b.Store, model.Viewer, "fresh", "", 48*time.Hour)

	for _, name := range []string{"brief", "fresh"} {
		w := apitest.DoWithAuth(server.New(b.Options()), "Bearer "+name, "GET", "/v1/clusters", "")
		if warning := w.Header().Get(api.HeaderTokenExpiry); w.Code != http.StatusOK || warning != "" {
			t.Errorf("%s: %d, %q", name, w.Code, warning)
		}
	}
}
