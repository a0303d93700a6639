package backups

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestMayStop(t *testing.T) {
	primary := []api.LiveStatus{{Role: api.RolePrimary, Open: true}}
	for name, c := range map[string]struct {
		live         []api.LiveStatus
		flushed      uint64
		waited       time.Duration
		stop, refuse bool
	}{
		"archived":        {live: primary, flushed: 5, stop: true},
		"archiving":       {live: primary, flushed: 4, waited: time.Minute},
		"archiving fails": {live: primary, flushed: 4, waited: time.Hour, refuse: true},
		"failover":        {waited: time.Second},
		"no primary":      {waited: time.Minute, stop: true},
	} {
		cluster := &model.Cluster{
			Spec:     model.ClusterSpec{Instances: 1},
			Revision: 5,
			Status: model.Status{
				Restore: &model.PendingRestore{Origin: newOrigin(model.Clone{})},
				Data: model.Data{Backups: model.BackupStates{
					model.FirstRepository: {Flushed: c.flushed},
				}},
			},
		}
		if stop, refusal := mayStop(cluster, c.live, c.waited); stop != c.stop || (refusal != "") != c.refuse {
			t.Errorf("%s: mayStop = %v, %q", name, stop, refusal)
		}
	}
}
