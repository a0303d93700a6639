// Package healthtest builds the input of health rules for tests.
package healthtest

import (
	"fmt"
	"regexp"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
)

// Healthy returns a healthy cluster of n instances, with the first as primary.
func Healthy(n int, features ...health.Rules) health.View {
	v := health.View{
		Features: features,
		Cluster: &model.Cluster{Name: "shop", Spec: model.ClusterSpec{
			Version: 15, Instances: n, Durability: model.Durability{Mode: model.Quorum},
		}},
		Leadership: &model.Leadership{
			Cluster: "shop", Mode: model.Quorum, Epoch: 4, SteadyEpoch: 4, Phase: model.Steady, Primary: Incarnation(1),
			Serving: true,
			Rule:    model.SyncRule{Primary: Incarnation(1), Acks: model.Durability{}.Acks(n), Version: 3},
		},
	}

	for i := 1; i <= n; i++ {
		if i > 1 {
			v.Leadership.Rule.Standbys = append(v.Leadership.Rule.Standbys, Incarnation(i))
		}
		v.Instances = append(v.Instances, &model.Instance{
			Name: fmt.Sprintf("shop-%d", i), Cluster: "shop", Ordinal: i, Host: fmt.Sprintf("db%d", i),
			Incarnation: Incarnation(i),
			Desired:     model.DesiredRunning,
		})

		role := api.RoleStandby
		if i == 1 {
			role = api.RolePrimary
		}
		v.Live = append(v.Live, api.LiveStatus{
			Instance: fmt.Sprintf("shop-%d", i), Host: fmt.Sprintf("db%d", i), Incarnation: Incarnation(i), Role: role,
			State: api.StateRunning, Open: true, Timeline: 2, LSN: model.LSN(1000 - i), Streaming: i > 1, AgeMs: 150,
		})
	}
	return v
}

// Incarnation returns that of the nth instance, counted from 1.
func Incarnation(n int) model.Incarnation { return model.Incarnation(fmt.Sprintf("inca000%d", n)) }

// StopHeartbeats makes the last heartbeats of the hosts nine seconds old.
func StopHeartbeats(v *health.View, hosts ...int) {
	for _, n := range hosts {
		v.Live[n-1].AgeMs = 9000
	}
}

// Stop stops all instances.
func Stop(v *health.View) {
	for i := range v.Live {
		v.Live[i].State = api.StateStopped
	}
}

// Recruit starts an election.
func Recruit(v *health.View) {
	v.Leadership.Phase = model.Recruiting
	v.Leadership.Primary = ""
	v.Leadership.Epoch = 5
	for i := range v.Live {
		v.Live[i].Streaming = false
	}
}

var lossyFlag = regexp.MustCompile(`--allow-data-loss|--old-primary-is-dead`)

// Status returns health.Status(v). It fails the test for a problem that its owner has not declared, and if a
// partial view of the same cluster would advise to give up data.
func Status(t interface{ Errorf(string, ...any) }, v health.View) api.ClusterStatus {
	status := health.Status(v)
	for _, p := range status.Problems {
		if p.Runbook == "" {
			t.Errorf("problem %q has the undeclared code %q", p.Message, p.Code)
		}
	}

	v.Partial = "no leader"
	for _, p := range health.Status(v).Problems {
		if advice := p.Hint + " " + p.Command; lossyFlag.MatchString(advice) {
			t.Errorf("problem %q advises %q from a partial view", p.Message, advice)
		}
	}
	return status
}
