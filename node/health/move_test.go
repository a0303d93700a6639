package health_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestMoveAlertsOnlyIfItIsStuck(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*health.View)
		alerts bool
	}{
		"the replacement has joined": {func(*health.View) {}, false},
		"a long copy": {func(v *health.View) {
			v.Now = v.Now.Add(time.Hour)
			v.Live[2].State = api.StateCreating
			v.Live[2].Streaming = false
			v.Leadership.Rule.Standbys = v.Leadership.Rule.Standbys[:1]
		}, false},
		"no end long after the copy": {func(v *health.View) { v.Now = v.Now.Add(time.Hour) }, true},
		"no replacement":             {func(v *health.View) { v.Cluster.Spec.Instances = 3 }, true},
		"the new host is lost":       {func(v *health.View) { healthtest.StopHeartbeats(v, 3) }, true},
	} {
		for _, isDrain := range []bool{true, false} {
			v := healthtest.Healthy(3)
			v.Cluster.Spec.Instances = 2
			v.Now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
			v.Instances[2].Added = v.Now.Add(-time.Minute)
			if isDrain {
				v.Drained = []string{v.Instances[1].Host}
			} else {
				v.Instances[1].MoveTo = v.Instances[2].Host
			}
			c.change(&v)

			status := healthtest.Status(t, v)
			alerts := slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return p.Severity != model.SeverityInfo })
			if alerts != c.alerts || status.Health == api.LevelHealthy {
				t.Errorf("%s, drain %v: the cluster is %s: %+v", name, isDrain, status.Health, status.Problems)
			}
		}
	}
}
