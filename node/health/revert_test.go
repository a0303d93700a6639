package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

// A silent instance may have more than the repository, so a restore is refused.
func TestRestoreIsOfferedOnceAllInstancesAnswer(t *testing.T) {
	v := healthtest.Healthy(3)
	healthtest.Recruit(&v)
	v.Leadership.Revert = &model.Revert{
		Best:    healthtest.Incarnation(2),
		Archive: model.Position{Timeline: 1, LSN: 0x5000000},
	}

	p := healthtest.Status(t, v).Problems[0]
	if p.Code != "repository-ahead" || p.Command != "pgctl restore shop --confirm shop" {
		t.Errorf("all answer: got %+v, want a restore", p)
	}

	healthtest.StopHeartbeats(&v, 1)
	v.Leadership.Revert.Absent = []model.Incarnation{healthtest.Incarnation(1)}
	p = healthtest.Status(t, v).Problems[0]
	if p.Code != "repository-ahead" || p.Command != "" || !strings.HasPrefix(p.Hint, "start shop-1 first") {
		t.Errorf("shop-1 is silent: got %+v, want no command", p)
	}
}
