package model_test

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestKnownBugAffects(t *testing.T) {
	open := model.KnownBug{Major: 19}
	fixed := model.KnownBug{Major: 19, First: 1, Fixed: 10}
	for version, want := range map[string][2]bool{
		"": {}, "18.6": {}, "20.0": {}, "19rc1": {true}, "19.0": {true}, "19.10": {true},
		"19.1": {true, true}, "19.9 (Debian 19.9-1)": {true, true},
	} {
		if got := [2]bool{open.Affects(version), fixed.Affects(version)}; got != want {
			t.Errorf("%q: got %v, want %v", version, got, want)
		}
	}
}

func TestBugWarnings(t *testing.T) {
	both := &model.Host{Postgres: []model.PostgresVersion{{Major: 18, Version: "18.6"}, {Major: 19, Version: "19.0"}}}
	hosts := []*model.Host{both, {}, both}
	if got := model.BugWarnings(hosts, 18); got != nil {
		t.Errorf("a cluster on 18 is warned: %q", got)
	}
	if got := model.BugWarnings(hosts, 19); len(got) != 1 || !strings.Contains(got[0], "PostgreSQL 19.0: ") {
		t.Errorf("got %q", got)
	}
}
