package backend_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func TestPlanOfRestartSaysWhenThereIsNoFailover(t *testing.T) {
	b := apitest.New(t)
	h := server.New(b.Options())
	check := func(instances int, request string, want bool) {
		t.Helper()
		plan := apitest.Do(h, "POST", "/v1/clusters/shop/maintenance?dryRun=true", request).Body.String()
		if !strings.Contains(plan, "restart primary") || strings.Contains(plan, "no failover") != want {
			t.Errorf("%s with %d instances: %s", request, instances, plan)
		}
	}

	check(3, `{"action":"restart","rolling":true}`, false)

	third, _ := b.Store.State().Instance("shop-3")
	third.Desired = model.DesiredRemoved
	b.Commit(fsm.SetInstances{Cluster: "shop", Put: []model.Instance{third}})
	check(2, `{"action":"restart","rolling":true}`, true)
	check(2, `{"action":"restart","instance":"shop-1"}`, false)
}

func TestPlanOfRestartKeepsPrimaryOffLaterStandbys(t *testing.T) {
	b := apitest.New(t)
	h := server.New(b.Options())
	for _, step := range []struct{ addedLater, want string }{
		{"shop-2", "restart primary shop-1, after a switchover"},
		{"shop-3", "restart primary shop-1 in place"},
	} {
		standby, _ := b.Store.State().Instance(step.addedLater)
		standby.Revision = 0
		b.Commit(fsm.SetInstances{Cluster: "shop", Remove: []string{standby.Name}})
		b.Commit(fsm.SetInstances{Cluster: "shop", Put: []model.Instance{standby}})

		w := apitest.Do(h, "POST", "/v1/clusters/shop/maintenance?dryRun=true", `{"action":"restart","rolling":true}`)
		if !strings.Contains(w.Body.String(), step.want) {
			t.Errorf("with a later %s, %q is not in %s", step.addedLater, step.want, w.Body)
		}
	}
}
