package rebalance_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
)

// clusters returns healthy clusters c0, c1 and so on. Each string names a cluster's hosts, the primary's first.
func clusters(layouts ...string) (all []rebalance.Cluster) {
	for n, hosts := range layouts {
		name := fmt.Sprint("c", n)
		c := rebalance.Cluster{Status: api.ClusterStatus{Health: api.LevelHealthy, Primary: name + "-0"}}
		c.Cluster = model.Cluster{Name: name, Spec: model.ClusterSpec{Tags: map[string]model.Tags{}}}
		c.Leadership = &model.Leadership{Rule: model.SyncRule{Acks: 1}}
		for ordinal, host := range strings.Split(hosts, "") {
			c.Instances = append(c.Instances, api.InstanceDetail{DataCenter: host, Instance: model.Instance{
				Name: fmt.Sprint(name, "-", ordinal), Host: host, Incarnation: model.Incarnation(host),
				Desired: model.DesiredRunning,
			}})
			c.Leadership.Rule.Standbys = append(c.Leadership.Rule.Standbys, model.Incarnation(host))
		}
		all = append(all, c)
	}
	return all
}

func moves(plan rebalance.Plan) string {
	var words []string
	for _, m := range plan.Moves {
		words = append(words, m.Cluster+":"+m.From.Host+">"+m.To.Host)
	}
	return strings.Join(words, " ")
}

func TestMoves(t *testing.T) {
	for layouts, want := range map[string]string{
		"abc abc abc":             "c0:a>b c1:a>c",
		"abc abc bac cab":         "",
		"ab ab bc":                "c0:a>b c2:b>c", // no single switchover helps
		"a a a ab":                "c3:a>b",
		"abc abc abc bac bac bac": "c0:a>c c3:b>c",
	} {
		if got := moves(rebalance.New(clusters(strings.Fields(layouts)...), "")); got != want {
			t.Errorf("%s: moves %q, want %q", layouts, got, want)
		}
	}
}

func TestRestrictions(t *testing.T) {
	tag := func(instance string, tags model.Tags) func(*rebalance.Cluster) {
		return func(c *rebalance.Cluster) { c.Cluster.Spec.Tags[instance] = tags }
	}
	for name, restrict := range map[string]func(*rebalance.Cluster){
		"noFailover":      tag("c0-1", model.Tags{NoFailover: true}),
		"delayed":         tag("c0-1", model.Tags{Delay: 1}),
		"lower priority":  tag("c0-0", model.Tags{Priority: 1}),
		"data center":     func(c *rebalance.Cluster) { c.Cluster.Spec.Placement.DataCenters = []string{"a"} },
		"not synchronous": func(c *rebalance.Cluster) { c.Leadership.Rule.Standbys = nil },
		"leaving":         func(c *rebalance.Cluster) { c.Instances[1].Desired = model.DesiredRemoved },
		"degraded":        func(c *rebalance.Cluster) { c.Status.Health = api.LevelDegraded },
		"unverified":      func(c *rebalance.Cluster) { c.Status.NoHeartbeats = true },
		"scheduled":       func(c *rebalance.Cluster) { c.Leadership.Scheduled = &model.ScheduledTask{} },
	} {
		all := clusters("ab", "ab")
		restrict(&all[0])
		if got := moves(rebalance.New(all, "")); got != "c1:a>b" {
			t.Errorf("%s: moves %q", name, got)
		}
	}
}

func TestDataCenters(t *testing.T) {
	centers := map[string]string{"a": "x", "b": "x", "c": "y", "d": "y"}
	for _, test := range []struct{ layouts, preferred, evacuated, want string }{
		{"ac ac", "x", "", ""},
		{"abcd abcd", "x", "", "c0:a>b"},
		{"cabd dabc", "x", "", "c0:c>b c1:d>a"},
		{"abcd bacd", "x", "x", "c0:a>d c1:b>c"},
		{"ca ca", "", "x", ""},
		{"ab ab ac", "", "x", "c2:a>c"},
		{"cd cd", "x", "", "c0:c>d"},
	} {
		all := clusters(strings.Fields(test.layouts)...)
		for n := range all {
			c := &all[n]
			c.Cluster.Spec.Placement.PrimaryDataCenter = test.preferred
			c.Cluster.Spec.Durability.AcrossDataCenters = true
			c.Leadership.Rule.Standbys = nil
			for at, i := range c.Instances {
				c.Instances[at].DataCenter = centers[i.Host]
				if centers[i.Host] != c.Instances[0].DataCenter {
					c.Leadership.Rule.Standbys = append(c.Leadership.Rule.Standbys, i.Incarnation)
				}
			}
		}

		if got := moves(rebalance.New(all, test.evacuated)); got != test.want {
			t.Errorf("%+v: moves %q", test, got)
		}
	}
}

func TestEvacuationOverridesPriority(t *testing.T) {
	all := clusters("abc")
	all[0].Cluster.Spec.Tags = map[string]model.Tags{"c0-0": {Priority: 9}, "c0-2": {Priority: 1}}
	if got := moves(rebalance.New(all, "a")); got != "c0:a>c" {
		t.Errorf("moves %q", got)
	}
}

// lowestCost returns the least sum of squared loads over all choices of primaries.
func lowestCost(layouts []string, load map[rune]int) (cost int) {
	if len(layouts) == 0 {
		for _, n := range load {
			cost += n * n
		}
		return cost
	}
	cost = 1 << 30
	for _, host := range layouts[0] {
		load[host]++
		cost = min(cost, lowestCost(layouts[1:], load))
		load[host]--
	}
	return cost
}

func TestPlanIsAsEvenAsPossible(t *testing.T) {
	r := rand.New(rand.NewPCG(proptest.Seed(), 2))
	for range 300 {
		layouts := make([]string, 7)
		load := map[string]int{}
		for n := range layouts {
			for _, host := range r.Perm(5)[:1+r.IntN(3)] {
				layouts[n] += "abcde"[host : host+1]
			}
			load[layouts[n][:1]]++
		}
		plan := rebalance.New(clusters(layouts...), "")
		cost := 0
		for _, m := range plan.Moves {
			load[m.From.Host]--
			load[m.To.Host]++
		}
		for _, h := range plan.Hosts {
			cost += h.After * h.After
			if load[h.Name] != h.After {
				t.Fatalf("%v: the moves leave %v, the plan says %v", layouts, load, plan.Hosts)
			}
		}
		if want := lowestCost(layouts, map[rune]int{}); cost != want {
			t.Fatalf("%v: %v is not the most even result", layouts, plan.Hosts)
		}
	}
}
