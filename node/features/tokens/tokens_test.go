package tokens_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

func TestTokenIsValidUntilRevoked(t *testing.T) {
	h := server.New(apitest.New(t).Options())
	w := apitest.Do(h, "POST", "/v1/tokens", `{"name":"ci","role":"operator"}`)
	var token api.NewToken
	if err := json.Unmarshal(w.Body.Bytes(), &token); err != nil || w.Code != http.StatusOK {
		t.Fatalf("create: %d %s (%v)", w.Code, w.Body, err)
	}
	auth := "Bearer " + token.Text
	if w := apitest.DoWithAuth(h, auth, "DELETE", "/v1/clusters/shop", ""); w.Code != http.StatusOK {
		t.Fatalf("request with new token: %d %s", w.Code, w.Body)
	}
	list := apitest.Do(h, "GET", "/v1/tokens", "").Body.String()
	if strings.Contains(list, token.Text) || !strings.Contains(list, `"name":"ci"`) {
		t.Errorf("list = %s, want the token's name but not its text", list)
	}
	if w := apitest.Do(h, "DELETE", "/v1/tokens/ci", ""); w.Code != http.StatusOK {
		t.Errorf("revoke: %d %s", w.Code, w.Body)
	}
	if w := apitest.DoWithAuth(h, auth, "GET", "/v1/clusters", ""); w.Code != http.StatusUnauthorized {
		t.Errorf("request with revoked token: %d %s", w.Code, w.Body)
	}
}

func TestCreate(t *testing.T) {
	const valid = `{"name":"ci","role":"viewer"}`
	store := storetest.New(t)
	h := server.New(apitest.On(t, store).Options())
	var created string // only the success has an index
	for _, c := range []struct {
		body   string
		status int
	}{
		{`{"name":"ci","role":"root"}`, http.StatusBadRequest},
		{`{"name":"ci","role":"viewer","expires":"0s"}`, http.StatusBadRequest},
		{`{"name":"ci","role":"viewer","expires":"9999w"}`, http.StatusBadRequest},
		{valid, http.StatusOK},
		{valid, http.StatusConflict},
	} {
		w := apitest.Do(h, "POST", "/v1/tokens", c.body)
		created += w.Header().Get(api.HeaderIndex)
		if w.Code != c.status {
			t.Errorf("%s: got %d %s, want %d", c.body, w.Code, w.Body, c.status)
		}
	}
	if stored := slices.Collect(store.State().Tokens()); len(stored) != 1 {
		t.Errorf("stored tokens = %v, want one", stored)
	}
	entries := slices.Collect(store.State().AuditEntriesAfter(0))
	if len(entries) != 5 || entries[3].Detail != valid || fmt.Sprint(entries[3].Index) != created {
		t.Errorf("audit entries = %+v, want five, the fourth committed with the token at %s", entries, created)
	}
}
