package server_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// expect sends a request such as "POST /apply" as an admin.
func expect(t *testing.T, h http.Handler, request, body string, status int, has string) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	if w := apitest.Do(h, method, api.Prefix+path, body); w.Code != status || !strings.Contains(w.Body.String(), has) {
		t.Errorf("%s: %d %s, want %d with %s", request, w.Code, w.Body, status, has)
	}
}

// Each change is planned, made and repeated. The index would show even an audit entry of the dry run.
func TestPlanChangeAndRepeat(t *testing.T) {
	b := apitest.New(t)
	addToken(t, b.Store, model.Viewer, "eve", "", time.Hour)
	h := server.New(b.Options())
	for _, c := range []struct{ request, body, repeated string }{
		{"POST /clusters/shop/switchover", `{"to":"shop-3"}`, "already the primary"},
		{"POST /clusters/shop/failover", `{"to":"shop-2","allowDataLoss":true}`, "already the primary"},
		{"POST /clusters/shop/maintenance", `{"action":"pause"}`, `"changed":false`},
		{"POST /clusters/shop/maintenance", `{"action":"resume"}`, `"changed":false`},
		{"POST /hosts/db1/drain", "", `"changed":false`},
		{"POST /hosts/db1/undrain", "", `"changed":false`},
		{"PUT /hosts/db1/approval", `{"dataCenter":"a"}`, `"changed":false`},
		{"PUT /webhooks/acme", `{"url":"https://example.org/a"}`, `"changed":false`},
		{"DELETE /webhooks/acme", "", `"changed":false`},
		{"DELETE /tokens/eve", "", "already revoked"},
		{"DELETE /certificates/" + strings.Repeat("0", 64), "", "already revoked"},
		{"DELETE /clusters/shop", "", `"operation":`},
		{"POST /clusters/shop/undelete", "", `"changed":false`},
	} {
		before := b.Store.State().Index()
		expect(t, h, c.request+"?dryRun=true", c.body, 200, `"changed":true`)
		if b.Store.State().Index() != before {
			t.Errorf("the dry run of %s has changed the store", c.request)
		}

		expect(t, h, c.request, c.body, 200, `"changed":true`)
		expect(t, h, c.request+"?dryRun=true", c.body, 200, `"changed":false`)
		expect(t, h, c.request, c.body, 200, c.repeated)
	}
}

func TestDryRunsLeaveTheStoreAlone(t *testing.T) {
	b := apitest.New(t)
	addToken(t, b.Store, model.Viewer, "eve", "", time.Hour)
	h := server.New(b.Options())
	snapshot := apitest.Do(h, "GET", "/v1/snapshot", "").Body.String()
	before := b.Store.State().Index()

	for _, c := range []struct {
		request, body string
		status        int
		has           string
	}{
		{"POST /tokens", `{"name":"ci","role":"viewer"}`, 200, `"text":""`},
		{"POST /tokens", `{"name":"eve","role":"viewer"}`, 409, "already exists"}, // only the store checks that
		{"DELETE /tokens/eva", "", 404, "did you mean eve?"},
		{"DELETE /clusters/shpo", "", 404, "did you mean shop?"},
		{"DELETE /clusters/unrelated", "", 200, `"changed":false`},
		{"DELETE /hosts/db0", "", 404, "did you mean db1?"},
		{"POST /clusters/shop/users/app/password", "", 200, `"password":""`},
		{"POST /clusters/shop/switchover", "", 200, "shop-2 on db2 takes over from shop-1"},
		{"POST /clusters/shop/failover", `{"to":"shop-2"}`, 422, "is healthy"},
		{"POST /clusters/shop/maintenance", `{"action":"restart"}`, 200, `shop-3","restart primary shop-1 in place"`},
		{"POST /clusters/shop/scrubs", "", 200, `"changed":true`},
		{"POST /hosts/db1/drain", "", 200, "the drain cannot end, because shop-1 stays"},
		{"POST /keys/secret/rotate", "", 200, `"changed":true`},
		{"PUT /settings/custom.n", "1", 200, `"changed":true`},
		{"PUT /snapshot", snapshot, 200, `"changed":true`},
		{"PUT /snapshot", "x", 400, "not a pgctl snapshot"},
	} {
		expect(t, h, c.request+"?dryRun=true", c.body, c.status, c.has)
		if b.Store.State().Index() != before {
			t.Fatalf("the dry run of %s has changed the store", c.request)
		}
	}
}

func TestEventsSayWhatTheyOmit(t *testing.T) {
	b := apitest.New(t)
	events := make([]model.Event, 300)
	for i := range events {
		events[i] = model.Event{Severity: model.SeverityInfo, Kind: model.EventHostUndrained}
	}
	b.Commit(fsm.RecordEvents{Events: events})

	h := server.New(b.Options())
	for query, want := range map[string][2]int{"": {200, 103}, "since=1h": {300, 0}, "since=1h&limit=7": {7, 293}} {
		var out api.Events
		err := json.Unmarshal(apitest.Do(h, "GET", "/v1/events?"+query, "").Body.Bytes(), &out)
		if got := [2]int{len(out.Events), out.Omitted}; err != nil || got != want {
			t.Errorf("%q: listed and omitted %v, want %v: %v", query, got, want, err)
		}
	}
}
