package features_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/features/problems"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func TestLostHostIsOneProblem(t *testing.T) {
	withLeader(t, "problem-events", func(l *leaders) {
		for n := range 9 {
			l.Commit(apitest.Cluster(l.t, clusterName(n))...)
		}
		announced := func(want ...string) func() bool {
			return func() bool {
				events := slices.DeleteFunc(l.State().Events(fsm.EventFilter{}), func(e model.Event) bool {
					return e.Code != problems.CodeShared
				})
				return slices.EqualFunc(events, want, func(e model.Event, text string) bool {
					return strings.Contains(e.Message, text)
				})
			}
		}

		const began = "host db3 affects 10 clusters (team acme)"
		l.report(silence("db3"))
		l.want(time.Minute, "one beginning", announced(began))

		l.Elect("db2")
		l.report(func(s *api.LiveStatus) {
			if s.Instance == "shop-3" {
				silence("db3")(s)
			}
		})
		l.want(5*time.Minute, "no end while one cluster suffers", announced(began))

		l.report(func(*api.LiveStatus) {})
		l.want(time.Minute, "one end", announced(began, "many clusters with host db3 has ended"))
	})
}
