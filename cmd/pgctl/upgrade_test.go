package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
)

// Agents go first and the Raft leader last. A rollback affects only the hosts of the last upgrade.
func TestUpgradePlan(t *testing.T) {
	heard := int64(100)
	servers := []api.Server{
		{Name: "a", Role: "follower", HeardMs: &heard},
		{Name: "b", Role: "leader", HeardMs: &heard},
		{Name: "c", Role: "follower", HeardMs: &heard},
	}
	type changes map[string]func(*host.Facts)
	crews := func(change changes) []*crew {
		var all []*crew
		for _, name := range []string{"a", "b", "c", "d"} {
			f := &host.Facts{Program: "old", Own: "new", Units: map[string]host.Unit{}}
			if change[name] != nil {
				change[name](f)
			}
			all = append(all, &crew{entry: provision.ListEntry{Name: name}, facts: f})
		}
		return all
	}
	upgraded := func(f *host.Facts) { f.Program, f.Previous = "new", "old" }
	interrupted := func(f *host.Facts) { f.Program, f.Units[host.Daemon] = "new", host.Unit{Stale: true} }
	outdated := func(f *host.Facts) { f.Outdated = []string{"shop-0"} }
	newer := func(f *host.Facts) { f.Updates = []string{"postgresql-15 15.17 -> 15.18"} }
	down := slices.Clone(servers)
	down[2].HeardMs = nil
	if plan := upgradePlan(crews(nil), down, false, true); len(plan) > 0 {
		t.Errorf("want an empty rollback plan, got %v", plan)
	}
	if plan := upgradePlan(crews(nil), down, false, false); plan[0].Host != "c" {
		t.Errorf("want the unreachable server first, got %v", plan)
	}
	for story, test := range map[string]struct {
		crews              []*crew
		postgres, rollback bool
		want               string
	}{
		"all hosts":        {crews: crews(nil), want: "d a c b"},
		"resumed":          {crews: crews(changes{"d": upgraded}), want: "a c b"},
		"partial rollback": {crews: crews(changes{"a": upgraded, "d": upgraded}), rollback: true, want: "d a"},
		"interrupted before daemon restart": {
			crews: crews(changes{"a": upgraded, "b": upgraded, "c": interrupted, "d": upgraded}), want: "c",
		},
		"nothing to roll back": {crews: crews(nil), rollback: true},
		"packages":             {crews: crews(changes{"b": newer, "d": newer}), postgres: true, want: "d b"},
		"outdated instances":   {crews: crews(changes{"c": outdated, "d": upgraded}), postgres: true, want: "c"},
	} {
		var order []string
		for _, c := range upgradePlan(test.crews, servers, test.postgres, test.rollback) {
			order = append(order, c.Host)
		}
		if got := strings.Join(order, " "); got != test.want {
			t.Errorf("%s: %q, want %q", story, got, test.want)
		}
	}
}

// A degraded cluster may stay degraded. A cluster without heartbeat data counts as worse.
func TestWorsened(t *testing.T) {
	before := []api.ClusterStatus{{Name: "a", Health: api.LevelDegraded}, {Name: "b", Health: api.LevelWell}}
	for want, now := range map[string][]api.ClusterStatus{
		"":            {before[0], before[1], {Name: "new", Health: api.LevelDown}},
		"a: down":     {{Name: "a", Health: api.LevelDown, Summary: "down"}},
		"b: degraded": {{Name: "b", Health: api.LevelDegraded, Summary: "degraded"}},
		"a: worse":    {{Name: "a", Health: api.LevelDegraded, Summary: "worse", Problems: make([]api.Problem, 1)}},
		"b: unknown":  {{Name: "b", Health: api.LevelWell, Blind: true, Summary: "unknown"}},
	} {
		if got := worsened(before, now); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestMajorityWithout(t *testing.T) {
	lately, long := int64(900), int64(60_000)
	reachable := func(name string) api.Server { return api.Server{Name: name, HeardMs: &lately} }
	a, b, c := reachable("a"), reachable("b"), reachable("c")
	gone, never := api.Server{Name: "c", HeardMs: &long}, api.Server{Name: "c"}
	joining := api.Server{Name: "d", Role: "joining", HeardMs: &lately}
	for _, test := range []struct {
		without string
		servers []api.Server
		refused bool
	}{
		{"a", []api.Server{a, b, c}, false},
		{"a", []api.Server{a, b, gone}, true},
		{"a", []api.Server{a, b, never}, true},
		{"c", []api.Server{a, b, gone}, false},
		{"a", []api.Server{a, b, gone, joining}, true},
		{"z", []api.Server{a, b, gone}, false},
		{"a", []api.Server{a}, false},
	} {
		if err := majorityWithout(test.without, test.servers); (err != nil) != test.refused {
			t.Errorf("%s of %d: %v", test.without, len(test.servers), err)
		}
	}
}
