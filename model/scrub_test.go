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
	from := func(all ...Incarnation) (sources []BlockSource) {
		for _, incarnation := range all {
			sources = append(sources, BlockSource{Incarnation: incarnation})
		}
		return sources
	}
	state := BackupState{
		Gaps: []ArchiveGap{{Until: 2}},
		Backups: []BaseBackup{
			{ID: "1", Start: 1, Sources: from("b")},
			{ID: "2", Start: 2, Sources: from("a"), Checked: Verdict{At: at}},
			{ID: "3", Start: 3, Sources: from("a")},
			{ID: "4", Start: 4, Sources: from("a", "b")},
			{ID: "5", Start: 5, Sources: from("b")},
			{ID: "6", Start: 6, Sources: from("b"), Damage: "!"},
			{ID: "7", Start: 7, Sources: from("c"), Checked: Verdict{At: at, Reason: "!"}},
		},
	}

	for hidden, want := range map[bool]string{false: "5243", true: "5234"} {
		var c Cluster
		c.Spec.Backup.Repository.URL = "/backups"
		marked, _ := state.WithScrub("a", Scrub{Incarnation: "a", Damage: "!", Hidden: hidden})
		c.SetBackupState(FirstRepository, marked)

		got := ""
		for _, s := range c.RepairSources() {
			got += s.Backup
		}
		if got != want {
			t.Errorf("hidden damage %v: %s, want %s", hidden, got, want)
		}
	}
}

func TestFaultEndsWithAScrub(t *testing.T) {
	found := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	later := found.Add(2 * time.Hour)
	s := BackupState{Backups: []BaseBackup{{ID: found.Format(BackupIDLayout), Sources: []BlockSource{{Incarnation: "a"}}}}}

	s, _ = s.WithScrub("a", Scrub{Incarnation: "a", Finished: found, Dispute: "?"})
	if s.CanReplaceSuspect("a", later) || !s.CanReplaceSuspect("b", later) {
		t.Errorf("during the dispute: %+v", s)
	}

	s, _ = s.WithScrub("a", Scrub{Incarnation: "a", Finished: found.Add(time.Hour)})
	if !s.NewestTrust().Suspect() || !s.CanReplaceSuspect("a", later) {
		t.Errorf("after the dispute: %+v", s)
	}
}
