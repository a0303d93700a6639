package backups

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func december(day int) time.Time { return time.Date(2025, 12, day, 0, 0, 0, 0, time.UTC) }

func TestChooseBackupAcrossRestores(t *testing.T) {
	series := func(uid string, backup int, ended time.Time) model.SeriesEntry {
		return model.SeriesEntry{
			Ended: ended, Series: model.Series{UID: uid, Backups: []model.BaseBackup{{Finished: december(backup)}}},
		}
	}
	all := []model.SeriesEntry{series("now", 12, time.Time{}), series("before", 2, december(10))}
	for target, want := range map[time.Time]string{
		{}: "now", december(13): "now", december(11): "", december(9): "before", december(1): "",
	} {
		origin := &model.Origin{Clone: model.Clone{Time: target}}
		if _, err := chooseBackup(all, "a", origin); origin.Clone.UID != want || (err != nil) != (want == "") {
			t.Errorf("a restore to %v uses %q (%v), want %q", target, origin.Clone.UID, err, want)
		}
	}
}

func TestMayStop(t *testing.T) {
	primary := []api.LiveStatus{{Role: api.RolePrimary, Open: true, LSN: 100}}
	for name, c := range map[string]struct {
		live         []api.LiveStatus
		flushed      uint64
		target       model.LSN
		waited       time.Duration
		stop, refuse bool
	}{
		"archived":         {live: primary, flushed: 5, stop: true},
		"archiving":        {live: primary, flushed: 4, waited: time.Minute},
		"archiving fails":  {live: primary, flushed: 4, waited: time.Hour, refuse: true},
		"failover":         {waited: time.Second},
		"no primary":       {waited: time.Minute, stop: true},
		"LSN never exists": {live: primary, flushed: 5, target: 101, waited: time.Minute, refuse: true},
	} {
		cluster := &model.Cluster{
			Spec: model.ClusterSpec{Instances: 1}, Revision: 5, Backups: &model.BackupState{Flushed: c.flushed},
			Restore: &model.PendingRestore{Origin: newOrigin(model.Clone{LSN: c.target})},
		}
		if stop, refusal := mayStop(cluster, c.live, c.waited); stop != c.stop || (refusal != "") != c.refuse {
			t.Errorf("%s: mayStop = %v, %q", name, stop, refusal)
		}
	}
}
