package health_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestStandbyOfAbandonedArchive(t *testing.T) {
	for _, test := range []struct {
		systemID, repository string
		abandoned            bool
	}{{"7", "/backups", false}, {"8", "/backups", true}, {"7", "/elsewhere", true}, {"7", "/second", false}} {
		v := healthtest.Healthy(1)
		v.Leadership.Phase = model.Following
		v.Live[0].Role = api.RoleStandby
		v.Cluster.Spec.Standby.Cluster = "source"
		v.Cluster.Status.Data.Origin = &model.Origin{
			Clone: model.Clone{UID: "7"}, Repository: model.Repository{URL: "/backups"},
		}
		v.Cluster.Status.Data.Origin.Fallback.URL = "/second"
		v.Followed = &model.Series{UID: test.systemID, Repository: model.Repository{URL: test.repository}}
		status := healthtest.Status(t, v)
		if strings.Contains(status.Summary, "no longer receives") != test.abandoned ||
			(status.Health == api.LevelDegraded) != test.abandoned {
			t.Errorf("%+v: %s: %s", test, status.Health, status.Summary)
		}
	}
}
