package refresh

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/feature/featuretest"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Virtual time begins at midnight. The cluster is no copy, so each refresh fails at once, and waits for the next night.
func TestScheduleTriesOnceANight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := featuretest.Start(t, func(env feature.Env) feature.Feature { return New(env, http.NotFoundHandler()) })
		c := staging()
		c.Status.Data.Origin = nil
		in.Commit(fsm.PutCluster{Cluster: *c})
		wantFailures := func(after time.Duration, want int) {
			t.Helper()
			in.Sleep(after)
			failures := 0
			for _, e := range in.State().Events(fsm.EventFilter{Cluster: "stg"}) {
				if e.Kind == model.EventRefreshFailed && strings.Contains(e.Message, "not created as a copy") {
					failures++
				}
			}
			if failures != want || len(in.State().ActiveOperations()) > 0 {
				t.Fatalf("at %s, %d refreshes have failed, want %d: %+v", time.Now(), failures, want, in.State().Operations("stg"))
			}
		}

		wantFailures(4*time.Hour-time.Minute, 0)
		wantFailures(2*time.Minute, 1)
		in.Elect("db2")
		wantFailures(time.Hour, 1)

		in.Stop()
		in.Sleep(72 * time.Hour)
		in.Restart()
		wantFailures(time.Hour, 2)
	})
}
