package backend_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func TestPlanOfDrainNamesHostAndClients(t *testing.T) {
	b := apitest.New(t)
	b.Commit(fsm.PutHost{Host: model.Host{Name: "db4", Level: fsm.Level, Postgres: []model.PostgresVersion{{Major: 15}}}})

	deps := b.Deps()
	deps.Features.Hooks.WarnOfNewHost = func(_ context.Context, _ *fsm.State, c *model.Cluster, replaced string) []string {
		return []string{"the clients of " + c.Name + " without " + replaced}
	}
	options := b.Options()
	options.Routes = backend.Routes(deps)

	w := apitest.Do(server.New(options), "POST", "/v1/hosts/db2/drain?dryRun=true", "")
	for _, want := range []string{"move standby shop-2 to db4", "the clients of shop without shop-2"} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%q is not in %s", want, w.Body)
		}
	}
}

func TestDrainWithoutPlanStillMentionsNewStrings(t *testing.T) {
	b := apitest.New(t)
	b.Commit(fsm.PutHost{Host: model.Host{Name: "db4", Level: fsm.Level, Postgres: []model.PostgresVersion{{Major: 15}}}})
	w := apitest.Do(server.New(b.Options()), "POST", "/v1/hosts/db2/drain", "")
	if !strings.Contains(w.Body.String(), "pgctl dsn") {
		t.Errorf("the response is %s", w.Body)
	}
}
