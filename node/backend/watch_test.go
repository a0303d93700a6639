package backend_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
)

func watchRequest(ctx context.Context, url string) *http.Request {
	r := httptest.NewRequestWithContext(ctx, "GET", url, nil)
	r.Header.Set("Accept", "text/event-stream")
	r.RequestURI = ""
	return r
}

func TestWatchEndpoints(t *testing.T) {
	backend := apitest.New(t)
	s := httptest.NewServer(server.NewPublic(backend.Options()))
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	response, err := s.Client().Do(watchRequest(ctx, s.URL+"/v1/clusters/shop/endpoints?user=app"))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	next := func() (out api.Endpoints) {
		t.Helper()
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok && json.Unmarshal([]byte(data), &out) == nil {
				return out
			}
		}
		t.Fatalf("the stream ended: %v", lines.Err())
		return out
	}
	if out := next(); out.Primary.Instance != "shop-1" || !strings.Contains(out.ReadWrite.URI, "app@") {
		t.Errorf("first event: %+v", out)
	}
	backend.EditHeartbeats(func(live *api.LiveStatus) { live.LagBytes = new(int64(5)) })
	backend.SetLeadership("shop", func(*model.Leadership) {})
	backend.SetLeadership("shop", func(l *model.Leadership) {
		l.Primary = "shopaaa2"
		l.Epoch = 2
	})
	if out := next(); out.Epoch != 2 || out.Primary.Instance != "shop-2" {
		t.Errorf("want no event for the lag, and then the new primary; got %+v", out)
	}
	backend.EditHeartbeats(func(live *api.LiveStatus) { live.Open = false })
	if out := next(); out.Primary != nil || out.Phase != model.Steady {
		t.Errorf("after the primary closed: %+v", out)
	}
}

// stuckClient blocks in its first write, like a client that never reads.
type stuckClient struct {
	*httptest.ResponseRecorder
	ctx     context.Context
	writing func()
}

func (c stuckClient) WriteString(string) (int, error) {
	c.writing()
	<-c.ctx.Done()
	return 0, c.ctx.Err()
}

func TestWatchersAreLimited(t *testing.T) {
	const limit, url = 4096, "/v1/clusters/shop/endpoints"
	backend := apitest.New(t)
	h := server.NewPublic(backend.Options())
	ctx, cancel := context.WithCancel(t.Context())
	var stuck, done sync.WaitGroup
	from := func(client int) *http.Request {
		r := watchRequest(ctx, url)
		r.RemoteAddr = fmt.Sprintf("192.0.2.%d:1", client)
		return r
	}
	refuses := func(client int) {
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, from(client)); w.Code != http.StatusServiceUnavailable {
			t.Errorf("one watcher too many from client %d: %d %s", client, w.Code, w.Body)
		}
	}
	for client := range 4 {
		stuck.Add(limit / 4)
		for range limit / 4 {
			done.Go(func() { h.ServeHTTP(stuckClient{httptest.NewRecorder(), ctx, stuck.Done}, from(client)) })
		}
		stuck.Wait()
		refuses(client)
	}
	refuses(5)
	backend.SetLeadership("shop", func(l *model.Leadership) { l.Epoch = 2 })
	if out := discover(t, h, ""); out.Epoch != 2 {
		t.Errorf("stuck watchers held up a change: %+v", out)
	}
	cancel()
	done.Wait()
	w := httptest.NewRecorder()
	if h.ServeHTTP(w, watchRequest(t.Context(), "/v1/clusters/none/endpoints")); w.Code != http.StatusNotFound {
		t.Errorf("unknown cluster, after the watchers have left: %d %s", w.Code, w.Body)
	}
}
