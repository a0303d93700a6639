package model_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestRecoveryWindows(t *testing.T) {
	// In these series, the WAL at LSN n is written at second n.
	at := func(n model.LSN) model.RecoveryPoint {
		return model.RecoveryPoint{Time: time.Unix(int64(n), 0), Timeline: 2, LSN: n}
	}
	backup := func(start, end model.LSN) model.BaseBackup {
		return model.BaseBackup{Timeline: 2, Start: start, End: end, Finished: at(end).Time}
	}
	gap := func(after, until model.LSN) []model.ArchiveGap {
		return []model.ArchiveGap{{After: at(after), Until: until, Reason: "missing"}}
	}
	unused := func(after, until model.LSN) []model.UnusedPeriod {
		return []model.UnusedPeriod{{After: at(after), Until: at(until).Time}}
	}
	for name, c := range map[string]struct {
		change func(*model.Series)
		want   string
		broken bool
	}{
		"continuous":            {func(*model.Series) {}, "20-90", false},
		"no backup":             {func(s *model.Series) { s.Backups = nil }, "", false},
		"gap between":           {func(s *model.Series) { s.Gaps = gap(30, 50) }, "20-30 60-90", false},
		"gap at the end":        {func(s *model.Series) { s.Gaps = gap(70, 80) }, "20-70", true},
		"gap before all":        {func(s *model.Series) { s.Gaps = gap(5, 10) }, "20-90", false},
		"gap inside the first":  {func(s *model.Series) { s.Gaps = gap(15, 18) }, "60-90", false},
		"gap inside the last":   {func(s *model.Series) { s.Gaps = gap(55, 58) }, "20-55", true},
		"gap of unknown start":  {func(s *model.Series) { s.Gaps = gap(0, 40) }, "60-90", false},
		"first is unusable":     {func(s *model.Series) { s.Backups[0].Unusable = "x" }, "60-90", false},
		"last is unusable":      {func(s *model.Series) { s.Backups[1].Unusable = "x" }, "20-90", true},
		"end precedes the last": {func(s *model.Series) { s.Archived = at(40) }, "20-40", false},
		"end is unknown":        {func(s *model.Series) { s.Archived = model.RecoveryPoint{} }, "20-20", false},
		"unused for a while":    {func(s *model.Series) { s.Unused = unused(30, 40) }, "20-30 40-90", false},
		"unused until lately":   {func(s *model.Series) { s.Unused = unused(90, 95) }, "20-90", false},
		"unused before all":     {func(s *model.Series) { s.Unused = unused(5, 15) }, "20-90", false},
		"unused, then a gap": {func(s *model.Series) {
			s.Unused, s.Gaps = unused(25, 28), gap(30, 50)
		}, "20-25 28-30 60-90", false},
		"two gaps": {func(s *model.Series) {
			s.Gaps = append(gap(30, 40), gap(70, 80)...)
		}, "20-30 60-70", true},
		"of a lagging standby, finished after the gap began": {func(s *model.Series) {
			s.Backups, s.Gaps = s.Backups[1:], gap(65, 70)
			s.Backups[0].Finished = at(68).Time
		}, "", true},
		"on a timeline that ended before it": {func(s *model.Series) {
			s.Backups, s.Archived = s.Backups[1:], at(55)
			s.Backups[0].Timeline = 1
		}, "", false},
	} {
		s := model.Series{Backups: []model.BaseBackup{backup(10, 20), backup(50, 60)}, Archived: at(90)}
		c.change(&s)
		var got []string
		for _, w := range s.Windows() {
			got = append(got, fmt.Sprint(w.Start.Time.Unix(), "-", w.End.Time.Unix()))
		}
		if text := strings.Join(got, " "); text != c.want || (s.Broken() != "") != c.broken {
			t.Errorf("%s: windows %q, want %q; Broken = %q", name, text, c.want, s.Broken())
		}
	}
}
