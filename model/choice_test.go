package model_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func atHour(hour int) model.RecoveryPoint {
	return model.RecoveryPoint{Time: time.Date(2026, 12, 1, hour, 0, 0, 0, time.UTC), Timeline: 1, LSN: model.LSN(hour)}
}

// Backups 2, 4 and 6 come from a standby and 8 from the primary, each at that hour.
func TestChooseBackup(t *testing.T) {
	type series = model.Series
	bad := model.Verdict{At: atHour(9).Time, Reason: "a file is absent"}
	proven := model.Verdict{At: atHour(9).Time}
	gap := func(s *series) { s.Gaps = []model.ArchiveGap{{After: atHour(7), Until: 8}} }
	by := func(hour int) model.Clone { return model.Clone{Time: atHour(hour).Time} }
	for name, c := range map[string]struct {
		change func(*series)
		target model.Clone
		want   string
	}{
		"newest":        {func(*series) {}, model.Clone{}, "8"},
		"by time":       {func(*series) {}, by(5), "4"},
		"by LSN":        {func(*series) {}, model.Clone{LSN: 6}, "6"},
		"too early":     {func(*series) {}, by(1), "precedes the recovery window"},
		"unusable":      {func(s *series) { s.Backups[3].Unusable = "x" }, model.Clone{}, "6"},
		"failed drill":  {func(s *series) { s.Backups[3].Checked = bad }, model.Clone{}, "6"},
		"bad but named": {func(s *series) { s.Backups[3].Checked = bad }, model.Clone{Backup: "8"}, "8"},
		"only bad":      {func(s *series) { s.Backups[0].Checked = bad }, by(3), "add --backup 2"},
		"damaged pages": {func(s *series) { s.Backups[3].Damage = "x" }, model.Clone{}, "6"},
		"damaged pages after a gap": {
			func(s *series) { s.Backups[3].Damage = "x"; gap(s) }, model.Clone{}, "8",
		},
		"before a gap": {gap, by(7), "6"},
		"same instance as a later bad one": {
			func(s *series) { s.Backups[0].Checked = proven; s.Backups[2].Checked = bad }, by(7), "2",
		},
		"same instance as an earlier bad one": {
			func(s *series) { s.Backups[0].Checked = proven; s.Backups[1].Checked = bad }, by(7), "2",
		},
		"only suspects": {func(s *series) { s.Backups[2].Checked = bad }, by(7), "2"},
		"inherited from a damaged instance": {
			func(s *series) {
				s.Backups[0].Checked = proven
				s.Backups[3].Sources = append(s.Backups[3].Sources, model.BlockSource{Incarnation: "standby"})
				fault, _ := model.Scrub{Incarnation: "standby", Damage: "!"}.Fault("standby")
				s.Backups, _ = fault.Mark(s.Backups)
			},
			model.Clone{},
			"2",
		},
	} {
		s := series{Archived: atHour(10)}
		for i, source := range []model.Incarnation{"standby", "standby", "standby", "primary"} {
			p := atHour(2 + 2*i)
			s.Backups = append(s.Backups, model.BaseBackup{
				ID: fmt.Sprint(2 + 2*i), Timeline: 1, Start: p.LSN, End: p.LSN, Finished: p.Time,
				Sources: []model.BlockSource{{Incarnation: source}},
			})
		}
		c.change(&s)

		i, err := s.Choose(c.target)
		refused := err != nil && len(c.want) > 1 && strings.Contains(err.Error(), c.want)
		if !refused && (err != nil || s.Backups[i].ID != c.want) {
			t.Errorf("%s: %s, %v; want %s", name, s.Backups[i].ID, err, c.want)
		}

		for hour := range 11 {
			i, err := s.Choose(by(hour))
			inWindow := slices.ContainsFunc(s.Windows(), func(w model.RecoveryWindow) bool { return w.Covers(by(hour)) })
			if leads := err == nil && s.Leads(s.Backups[i], by(hour)); leads != inWindow {
				t.Errorf("%s: hour %d is in a window: %t, but the chosen backup leads there: %t", name, hour, inWindow, leads)
			}
		}
	}
}
