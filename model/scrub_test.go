package model

import (
	"testing"
	"time"
)

func TestHoldReason(t *testing.T) {
	passed := func(index uint64) *Scrub { return &Scrub{Finished: time.Unix(1, 0), Index: index} }
	damage := &Scrub{Index: 5, Damage: "!"}
	disputed := passed(6)
	disputed.Dispute = "?"

	for name, c := range map[string]struct {
		primary, own *Scrub
		other        Instance
		held         bool
	}{
		"no damage":                {},
		"damaged itself":           {damage, damage, Instance{}, false},
		"another is unproven":      {damage, passed(6), Instance{}, true},
		"another passed before":    {damage, nil, Instance{Scrub: passed(4)}, true},
		"another has passed since": {damage, nil, Instance{Scrub: passed(6)}, false},
		"but is disputed":          {damage, nil, Instance{Scrub: disputed}, true},
		"but is lost":              {damage, nil, Instance{Scrub: passed(6), Lost: true}, true},
		"but is reinitialized":     {damage, nil, Instance{Scrub: passed(6), Reinit: true}, true},
		"but is removed":           {damage, nil, Instance{Scrub: passed(6), Desired: DesiredRemoved}, true},
		"but has new data":         {damage, nil, Instance{Scrub: passed(6), Incarnation: "new"}, true},
		"a copy has found damage":  {passed(4), nil, Instance{Scrub: damage}, true},
	} {
		all := []Instance{{Name: "own", Scrub: c.own}, {Name: "primary", Scrub: c.primary}, c.other}
		if reason := all[0].HoldReason(all); (reason != "") != c.held {
			t.Errorf("%s: %q", name, reason)
		}
	}
}

func TestRepairSources(t *testing.T) {
	at := time.Unix(1, 0)
	var c Cluster
	c.Spec.Backup.Repository.URL = "/backups"
	c.SetBackupState(FirstRepository, BackupState{
		Gaps: []ArchiveGap{{Until: 2}},
		Backups: []BaseBackup{
			{ID: "1", Start: 1, Instance: "b"},
			{ID: "2", Start: 2, Instance: "a", Checked: Verdict{At: at}},
			{ID: "3", Start: 3, Instance: "a"},
			{ID: "4", Start: 4, Instance: "b"},
			{ID: "5", Start: 5, Instance: "a"},
			{ID: "6", Start: 6, Instance: "b", Damage: "!"},
			{ID: "7", Start: 7, Instance: "c", Checked: Verdict{At: at, Reason: "!"}},
		},
	})

	for hidden, want := range map[bool]string{false: "5432", true: "4235"} {
		got := ""
		for _, s := range c.RepairSources([]Instance{{Name: "a", Scrub: &Scrub{Damage: "!", Hidden: hidden}}}) {
			got += s.Backup
		}
		if got != want {
			t.Errorf("hidden damage %v: %s, want %s", hidden, got, want)
		}
	}
}
