package backend_test

import (
	"net/http"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
)

// An operator who saw an error would ask again, and move the primary a second time.
func TestSwitchoverThatHasBegunIsNoError(t *testing.T) {
	b := apitest.New(t)
	b.LostAnswer = model.Errorf(model.CodeUnavailable, "the Raft leader has changed")

	w := apitest.Do(server.New(b.Options()), "POST", "/v1/clusters/shop/switchover", "{}")
	if w.Code != http.StatusOK {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
