package migrations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestFollowerWithOutdatedDataIsDegraded(t *testing.T) {
	v := healthtest.Healthy(2, healthRules())
	v.Base = &model.Cluster{
		Name: "erp",
		Status: model.Status{
			Migration: &model.Migration{Kind: model.MigrationUpgrade, Phase: model.MigrationFollowing},
		},
	}
	if s := healthtest.Status(t, v); s.Health != api.LevelHealthy {
		t.Errorf("while it follows: %v", s.Problems)
	}
	v.Base.Status.Migration.Phase = model.MigrationFailed
	s := healthtest.Status(t, v)
	if s.Health != api.LevelDegraded || !strings.Contains(fmt.Sprint(s.Problems), "erp.follower does not follow erp") {
		t.Errorf("after the link has failed: %s: %v", s.Health, s.Problems)
	}
}
