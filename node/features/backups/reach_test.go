package backups

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestReachOfSeries(t *testing.T) {
	point := func(n int) model.RecoveryPoint {
		return model.RecoveryPoint{Time: time.Unix(int64(n), 0), Timeline: 1, LSN: model.LSN(n)}
	}
	backup := func(n int) model.BaseBackup {
		return model.BaseBackup{Timeline: 1, Start: model.LSN(n - 1), End: model.LSN(n), Finished: point(n).Time}
	}
	s := model.Series{
		Backups: []model.BaseBackup{backup(10), backup(40)}, Archived: point(50),
		Gaps: []model.ArchiveGap{{After: point(20), Until: 30}},
	}
	for _, c := range []struct {
		target  model.Clone
		known   int
		refusal string
	}{
		{known: 50},
		{target: model.Clone{Time: point(15).Time}, known: 20},
		{target: model.Clone{Time: point(50).Time}, known: 50},
		{target: model.Clone{Time: point(35).Time}, known: 50, refusal: "outside"},
		{target: model.Clone{Time: point(51).Time}, known: 50, refusal: "beyond"},
		{target: model.Clone{LSN: 51}, known: 50, refusal: "beyond"},
	} {
		known, _ := knownEnd([]model.SeriesEntry{{Series: s}}, &model.Origin{Clone: c.target, Archived: point(45)})
		why := whyUnreachable(s, c.target)
		if known != point(c.known) || !strings.Contains(why, c.refusal) || (c.refusal == "" && why != "") {
			t.Errorf("%+v: known up to %v, %q", c, known, why)
		}
	}
	if known, _ := knownEnd(nil, &model.Origin{Archived: point(45)}); known != point(45) {
		t.Errorf("without its series, an origin is known up to %v", known)
	}
	s.Backups = s.Backups[:1]
	if !strings.Contains(whyUnreachable(s, model.Clone{}), "has a gap") {
		t.Error("all WAL is reachable across a gap")
	}
}

// A restore must not end early because it reads the repository that has missed the latest WAL.
func TestKnownEndOfTwoRepositories(t *testing.T) {
	stale := model.RecoveryPoint{Timeline: 1, LSN: 20}
	fresh := model.RecoveryPoint{Timeline: 2, LSN: 50}
	sources := []model.SeriesEntry{{Series: model.Series{Archived: stale}}, {Series: model.Series{Archived: fresh}}}
	if known, _ := knownEnd(sources, &model.Origin{Archived: stale}); known != fresh {
		t.Errorf("known up to %v", known)
	}
}
