package fleet

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
)

// Agents go first and the Raft leader last. A rollback affects only the hosts of the last upgrade.
func TestUpgradePlan(t *testing.T) {
	ageMs := int64(100)
	servers := []api.Server{
		{Name: "a", Role: "follower", LastContactMs: &ageMs},
		{Name: "b", Role: "leader", LastContactMs: &ageMs},
		{Name: "c", Role: "follower", LastContactMs: &ageMs},
	}
	type changes map[string]func(*host.Facts)
	targets := func(change changes) []*target {
		var all []*target
		for _, name := range []string{"a", "b", "c", "d"} {
			f := &host.Facts{InstalledSum: "old", RunningSum: "new", Units: map[string]host.Unit{}}
			if change[name] != nil {
				change[name](f)
			}
			all = append(all, &target{entry: provision.HostEntry{Name: name}, facts: f})
		}
		return all
	}
	upgraded := func(f *host.Facts) { f.InstalledSum, f.PreviousSum = "new", "old" }
	interrupted := func(f *host.Facts) { f.InstalledSum, f.Units[host.DaemonUnit] = "new", host.Unit{Stale: true} }
	outdated := func(f *host.Facts) { f.Outdated = []string{"shop-0"} }
	newer := func(f *host.Facts) { f.Updates = []string{"postgresql-15 15.17 -> 15.18"} }
	down := slices.Clone(servers)
	down[2].LastContactMs = nil
	if plan := upgradePlan(targets(nil), down, false, true); len(plan) > 0 {
		t.Errorf("want an empty rollback plan, got %v", plan)
	}
	if plan := upgradePlan(targets(nil), down, false, false); plan[0].Host != "c" {
		t.Errorf("want the unreachable server first, got %v", plan)
	}
	for name, test := range map[string]struct {
		targets            []*target
		postgres, rollback bool
		want               string
	}{
		"all hosts":        {targets: targets(nil), want: "d a c b"},
		"resumed":          {targets: targets(changes{"d": upgraded}), want: "a c b"},
		"partial rollback": {targets: targets(changes{"a": upgraded, "d": upgraded}), rollback: true, want: "d a"},
		"interrupted before daemon restart": {
			targets: targets(changes{"a": upgraded, "b": upgraded, "c": interrupted, "d": upgraded}), want: "c",
		},
		"nothing to roll back": {targets: targets(nil), rollback: true},
		"packages":             {targets: targets(changes{"b": newer, "d": newer}), postgres: true, want: "d b"},
		"outdated instances":   {targets: targets(changes{"c": outdated, "d": upgraded}), postgres: true, want: "c"},
	} {
		var order []string
		for _, c := range upgradePlan(test.targets, servers, test.postgres, test.rollback) {
			order = append(order, c.Host)
		}
		if got := strings.Join(order, " "); got != test.want {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

// A degraded cluster may stay degraded. A cluster without heartbeat data counts as worse.
func TestHealthRegression(t *testing.T) {
	before := []api.ClusterStatus{{Name: "a", Health: api.LevelDegraded}, {Name: "b", Health: api.LevelHealthy}}
	for want, now := range map[string][]api.ClusterStatus{
		"":            {before[0], before[1], {Name: "new", Health: api.LevelDown}},
		"a: down":     {{Name: "a", Health: api.LevelDown, Summary: "down"}},
		"b: degraded": {{Name: "b", Health: api.LevelDegraded, Summary: "degraded"}},
		"a: worse":    {{Name: "a", Health: api.LevelDegraded, Summary: "worse", Problems: make([]api.Problem, 1)}},
		"b: unknown":  {{Name: "b", Health: api.LevelHealthy, NoHeartbeats: true, Summary: "unknown"}},
	} {
		if got := healthRegression(before, now); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestCheckQuorumWithout(t *testing.T) {
	recent, long := int64(900), int64(60_000)
	reachable := func(name string) api.Server { return api.Server{Name: name, LastContactMs: &recent} }
	a, b, c := reachable("a"), reachable("b"), reachable("c")
	gone, never := api.Server{Name: "c", LastContactMs: &long}, api.Server{Name: "c"}
	joining := api.Server{Name: "d", Role: "joining", LastContactMs: &recent}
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
		if err := checkQuorumWithout(test.without, test.servers); (err != nil) != test.refused {
			t.Errorf("%s of %d: %v", test.without, len(test.servers), err)
		}
	}
}
