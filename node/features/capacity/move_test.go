package capacity_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

// newAPI serves the routes for shop-0, the primary, on db1 and shop-1 on db2. db3 and db4 are empty, and db4 is small.
func newAPI(t *testing.T) (http.Handler, *raftstore.Store) {
	store := storetest.New(t)
	var commands []fsm.Command
	for n, memory := range []int64{8, 8, 8, 1} {
		commands = append(commands, fsm.PutHost{Host: model.Host{
			Name: fmt.Sprint("db", n+1), DataCenter: "abbc"[n : n+1], Level: fsm.Level,
			Postgres: []model.PostgresVersion{{Major: 15}}, Capacity: &model.Capacity{Memory: memory << 30},
		}})
	}
	spec := model.ClusterSpec{Version: 15, Instances: 2, Resources: model.Resources{MemoryRequest: 2 << 30}}
	commands = append(commands, fsm.PutCluster{Cluster: model.Cluster{Name: "shop", Spec: spec}},
		fsm.SetInstances{Cluster: "shop", Put: []model.Instance{
			{Name: "shop-0", Cluster: "shop", Host: "db1", Incarnation: "aaaaaaaa", Desired: model.DesiredRunning},
			{Name: "shop-1", Cluster: "shop", Host: "db2", Incarnation: "bbbbbbbb", Desired: model.DesiredRunning, Ordinal: 1},
		}},
		fsm.SetLeadership{Next: model.Leadership{
			Cluster: "shop", Mode: model.Quorum, Epoch: 1, SteadyEpoch: 1, Phase: model.Steady, Primary: "aaaaaaaa",
			Rule: model.SyncRule{Primary: "aaaaaaaa"},
		}})
	if _, err := server.Commit(t.Context(), store, commands...); err != nil {
		t.Fatal(err)
	}
	options := apitest.On(t, store).Options()
	options.Routes = capacity.Routes(capacity.Deps{
		Store: store, HostStatus: func() map[string]ha.HostStatus { return nil },
		LiveStatus:    func(string) []api.LiveStatus { return nil },
		WarnOfNewHost: func(context.Context, *fsm.State, *model.Cluster, string) []string { return nil },
	})
	kinds := operations.Kinds{model.OpMove: {Cancel: capacity.CancelMove}}
	options.Routes = append(options.Routes, operations.Routes(store, kinds)...)
	return server.New(options), store
}

func TestMoveAndCancel(t *testing.T) {
	h, store := newAPI(t)
	const idle, moving = "shop-0>:running shop-1>:running", "shop-0>db3:running shop-1>:running shop-2>:running"
	const move, rooms = "/v1/clusters/shop/move", "/v1/capacity"
	for _, step := range []struct {
		method, path, body string
		status             int
		response, state    string
	}{
		{"POST", "/v1/clusters/blog/move", `{"instance":"shop-0","to":"db3"}`, 404, "has no instance", idle},
		{"POST", move, `{"instance":"shop-0"}`, 400, "is required", idle},
		{"POST", move, `{"instance":"shop-0","to":"db4"}`, 422, "db4 has 1024 MiB of memory left", idle},
		{"POST", move, `{"instance":"shop-0","to":"db3","dryRun":true}`, 200, "no instance in data center a", idle},
		{"POST", move, `{"instance":"shop-0","to":"db3"}`, 200, `"replacement":"shop-2","primary":true`, moving},
		{"POST", move, `{"instance":"shop-0","to":"db3"}`, 200, `"replacement":"shop-2"`, moving},
		{"POST", move, `{"instance":"shop-1","to":"db4"}`, 409, "during operation 1 (move)", moving},
		{"GET", rooms, "", 200, `"reserved":2147483648,"left":6442450944},"pools":[]},{"name":"db4"`, moving},
		{"POST", "/v1/operations/1/cancel", "", 200, `"phase":"canceled"`, idle + " shop-2>:removed"},
		{"POST", move, `{"instance":"shop-0","to":"db3"}`, 409, "adding or removing", idle + " shop-2>:removed"},
	} {
		w := apitest.Do(h, step.method, step.path, step.body)
		var state []string
		for i := range store.State().Instances("shop") {
			state = append(state, fmt.Sprintf("%s>%s:%s", i.Name, i.MoveTo, i.Desired))
		}
		if w.Code != step.status || !strings.Contains(w.Body.String(), step.response) ||
			strings.Join(state, " ") != step.state {
			t.Fatalf("%+v: got %d %s with %v", step, w.Code, w.Body, state)
		}
	}
}
