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
		scrub   model.Scrub
		from    model.Incarnation
		want    string
	}{
		"all is well":        {verdict: model.Verdict{At: later}},
		"a bad ancestor":     {verdict: model.Verdict{At: later, Reason: "bad"}, from: "a", want: first},
		"and another source": {verdict: model.Verdict{At: later, Reason: "bad"}, from: "b", want: second},
		"a gap between them": {gaps: []model.ArchiveGap{{From: 150, Until: 200}}, want: first},
		"a gap after both":   {gaps: []model.ArchiveGap{{From: 250, Until: 300}}, want: second},
		"a damaged source":   {scrub: model.Scrub{Incarnation: "a", Damage: "a stale page"}, want: second},
		"a dispute":          {scrub: model.Scrub{Incarnation: "a", Dispute: "a missing page"}, want: second},
		"damage elsewhere":   {scrub: model.Scrub{Incarnation: "b", Damage: "a stale page"}},
	} {
		sources := []model.BlockSource{{Incarnation: "a"}}
		s := model.BackupState{Gaps: c.gaps, Backups: []model.BaseBackup{
			{ID: first, Start: 100, Sources: sources, Checked: c.verdict}, {ID: second, Start: 200, Sources: sources},
		}}
		s, _ = s.WithScrub("shop-0", c.scrub)
		if got := latestDoubt(s, c.from, later); !got.Until.Equal(repository.Began(c.want)) {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}
	}
}
