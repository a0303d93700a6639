package backend_test

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
)

// discover returns the endpoints of the cluster shop.
func discover(t *testing.T, h http.Handler, query string) api.Endpoints {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/clusters/shop/endpoints"+query, nil))
	var out api.Endpoints
	if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil || w.Code != 200 {
		t.Fatalf("%d %s: %v", w.Code, w.Body, err)
	}
	return out
}

func TestDiscovery(t *testing.T) {
	w := apitest.New(t)
	h := server.NewPublic(w.Options())
	for range 2 { // the second response is cached
		out := discover(t, h, "")
		if out.Primary == nil || out.Primary.Address != "10.0.0.11" || out.Primary.Port != 5432 ||
			len(out.Standbys) != 2 || *out.Standbys[1].LagBytes != 1024 ||
			out.Epoch != 1 || out.Index != w.Store.State().Index() {
			t.Fatalf("%+v", out)
		}
		if want := "postgresql://10.0.0.11:5432,10.0.0.12:5432,10.0.0.13:5432/postgres" +
			"?target_session_attrs=primary&sslmode=require&connect_timeout=2"; out.ReadWrite.URI != want {
			t.Errorf("%s\nwant %s", out.ReadWrite.URI, want)
		}
		if want := "jdbc:postgresql://10.0.0.12:5432,10.0.0.13:5432,10.0.0.11:5432/postgres" +
			"?targetServerType=preferSecondary&sslmode=require&connectTimeout=2&tcpKeepAlive=true"; out.ReadOnly.JDBC != want {
			t.Errorf("%s\nwant %s", out.ReadOnly.JDBC, want)
		}
	}
	out := discover(t, h, "?user=app&database=orders")
	if !strings.HasPrefix(out.ReadWrite.URI, "postgresql://app@10.0.0.11") {
		t.Errorf("for a user: %s", out.ReadWrite.URI)
	}
	if out := discover(t, h, ""); strings.Contains(out.ReadWrite.URI, "app") {
		t.Errorf("user-specific response was cached: %s", out.ReadWrite.URI)
	}
}

func TestDiscoveryCacheIsInvalidated(t *testing.T) {
	w := apitest.New(t)
	h := server.NewPublic(w.Options())
	discover(t, h, "")
	for _, c := range []struct {
		name    string
		change  func(*model.Leadership)
		primary bool
	}{
		{"recruiting", func(l *model.Leadership) {
			l.Phase = model.Recruiting
			l.Primary = ""
			l.Epoch = 2
		}, false},
		{"promoting", func(l *model.Leadership) {
			l.Phase = model.Promoting
			l.Primary = "shopaaa2"
		}, false},
		{"steady", func(l *model.Leadership) { l.Phase = model.Steady }, true},
		{"unknown", func(l *model.Leadership) { l.Phase = model.Unknown }, false},
		{"new cluster", func(l *model.Leadership) {
			l.Phase = model.Steady
			l.Serving = false
		}, false},
	} {
		index := w.SetLeadership("shop", c.change)
		out := discover(t, h, "")
		if out.Index != index || (out.Primary != nil) != c.primary {
			t.Errorf("%s: %+v", c.name, out)
		}
		if n := strings.Count(out.ReadWrite.URI, ":5432"); n != 3 {
			t.Errorf("%s: the string names %d instances: %s", c.name, n, out.ReadWrite.URI)
		}
		if c.primary && out.Primary.Instance != "shop-2" {
			t.Errorf("%s: primary is %s", c.name, out.Primary.Instance)
		}
	}
}

func TestDiscoveryOmitsClosedPrimary(t *testing.T) {
	w := apitest.New(t)
	w.EditHeartbeats(func(live *api.LiveStatus) { live.Open = false })
	if out := discover(t, server.NewPublic(w.Options()), ""); out.Primary != nil {
		t.Errorf("primary = %+v, want none", out.Primary)
	}
	w.EditHeartbeats(func(live *api.LiveStatus) { live.Incarnation = "" }) // no report from the current incarnations
	if out := discover(t, server.NewPublic(w.Options()), ""); out.Primary == nil {
		t.Error("no primary reported without heartbeat data")
	}
}

// BenchmarkDiscovery compares a request on a persistent connection with a minimal net/http handler.
func BenchmarkDiscovery(b *testing.B) {
	bare := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 1100)) })
	for name, h := range map[string]http.Handler{
		"pgctl": server.NewPublic(apitest.New(b).Options()), "bare": bare,
	} {
		b.Run(name, func(b *testing.B) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			s := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute}
			done := make(chan error, 1)
			go func() { done <- s.Serve(listener) }()
			defer func() { _ = s.Close(); <-done }()
			client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256, DisableCompression: true}}
			defer client.CloseIdleConnections()
			target := "http://" + listener.Addr().String() + "/v1/clusters/shop/endpoints"
			b.ReportAllocs()
			b.SetParallelism(32)
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					response, err := client.Get(target)
					if err != nil {
						b.Error(err)
						return
					}
					_, _ = io.Copy(io.Discard, response.Body)
					response.Body.Close()
				}
			})
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "requests/s")
		})
	}
}

// BenchmarkDiscoveryHandler is the handler alone.
func BenchmarkDiscoveryHandler(b *testing.B) {
	h := server.NewPublic(apitest.New(b).Options())
	r := httptest.NewRequest("GET", "/v1/clusters/shop/endpoints", nil)
	w := &discard{header: http.Header{}}
	b.ReportAllocs()
	for b.Loop() {
		h.ServeHTTP(w, r)
	}
}

// discard is a ResponseWriter that keeps nothing.
type discard struct{ header http.Header }

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(p []byte) (int, error) { return len(p), nil }
func (d *discard) WriteHeader(int)             {}

// An unrelated change does not invalidate the cached response, but its age does.
func TestDiscoveryIsCached(t *testing.T) {
	w := apitest.New(t)
	h := server.NewPublic(w.Options())
	// The clock of every bubble starts at the same time, and advances only by sleeping.
	indexAfter := func(d time.Duration) (index uint64) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(d)
			index = discover(t, h, "").Index
		})
		return index
	}
	first := indexAfter(0)
	w.Commit(apitest.Cluster(t, "other")...)
	if index := indexAfter(200 * time.Millisecond); index != first {
		t.Errorf("response was rebuilt: index %d, want %d", index, first)
	}
	if index := indexAfter(300 * time.Millisecond); index <= first {
		t.Errorf("response did not expire: index %d, want more than %d", index, first)
	}
}
