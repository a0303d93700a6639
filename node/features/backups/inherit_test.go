package backups

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
)

func TestLatestDoubt(t *testing.T) {
	const first, second = "20260101T000000Z", "20260102T000000Z"
	later := repository.Began(second).Add(time.Hour)
	for name, c := range map[string]struct {
		verdict model.Verdict // on the first backup
		gaps    []model.ArchiveGap
		scrub   *model.Scrub
		want    time.Time
	}{
		"all is well":        {verdict: model.Verdict{At: later}, scrub: &model.Scrub{Finished: later}},
		"a bad ancestor":     {verdict: model.Verdict{At: later, Reason: "bad"}, want: repository.Began(first)},
		"a gap between them": {gaps: []model.ArchiveGap{{From: 150, Until: 200}}, want: repository.Began(first)},
		"a gap after both":   {gaps: []model.ArchiveGap{{From: 250, Until: 300}}, want: repository.Began(second)},
		"a damaged instance": {scrub: &model.Scrub{Finished: later, Damage: "a stale page"}, want: later},
		"a dispute":          {scrub: &model.Scrub{Finished: later, Dispute: "a missing page"}, want: later},
		"a repair":           {scrub: &model.Scrub{Finished: later, Repairs: 2}, want: later},
	} {
		var s model.BackupState
		s.Backups = []model.BaseBackup{{ID: first, Start: 100, Checked: c.verdict}, {ID: second, Start: 200}}
		s.Gaps = c.gaps
		if got := latestDoubt(s, []model.Instance{{Scrub: c.scrub}}); !got.Until.Equal(c.want) {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}
	}
}
