package backend_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
)

func TestApplyWithRevision(t *testing.T) {
	h := server.New(apitest.New(t).Options())
	apply := func(revision uint64, manifest string, status int, has string) (next uint64) {
		t.Helper()
		w := apitest.Do(h, "POST", fmt.Sprintf("/v1/apply?revision=%d", revision), manifest)
		var result api.ApplyResult
		err := json.Unmarshal(w.Body.Bytes(), &result)
		if err != nil || w.Code != status || !strings.Contains(w.Body.String(), has) {
			t.Fatalf("revision %d of %s: %d %s (%v)", revision, manifest, w.Code, w.Body, err)
		}
		return result.Index
	}
	one := apitest.Manifest("new", 1)
	two := apitest.Manifest("new", 2)
	apply(7, one, 404, "no cluster")
	apply(0, one+"\n---\n"+apitest.Manifest("other", 1), 400, "exactly one")
	created := apply(0, one, 200, `"create"`)
	apply(0, two, 409, "already exists")
	changed := apply(created, two, 200, `"change"`)
	apply(created, one, 409, `"field":"revision"`)
	apply(changed, two, 200, `"none"`)
}
