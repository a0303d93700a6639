package model

import (
	"slices"
	"testing"
)

// converted returns a cluster whose primary a has been upgraded, after b and c had received its last WAL.
func converted() (*Cluster, *Generation) {
	l := Leadership{Phase: Steady, Primary: "a"}
	g := Generation{Version: 16, Leadership: l.AfterCleanStop([]Incarnation{"b", "c"})}
	for _, name := range []string{"a", "b", "c", "d"} {
		g.Instances = append(g.Instances, Instance{Name: name, Incarnation: Incarnation(name)})
	}

	c := &Cluster{Spec: ClusterSpec{Version: 18}}
	c.Status.Upgrade = &Upgrade{From: 16, To: 18, Phase: UpgradeConverting, Link: true}
	c.Status.Replaced = []Generation{g}
	return c, &c.Status.Replaced[0]
}

func TestNoLinkWithoutAWayBack(t *testing.T) {
	for name, change := range map[string]func(*Cluster, *Generation){
		"copied primary": func(c *Cluster, _ *Generation) { c.Status.Upgrade.Link = false },
		"completed":      func(c *Cluster, _ *Generation) { c.Status.Upgrade.Phase = UpgradeCompleted },
		"rollback":       func(c *Cluster, _ *Generation) { c.Status.Restore = &PendingRestore{} },
		"restored since": func(_ *Cluster, g *Generation) { g.Version = 18 },
		"restored store": func(_ *Cluster, g *Generation) { g.Leadership.Phase = Unknown },
		"lacks WAL":      func(_ *Cluster, g *Generation) { g.Leadership.Rule.Standbys = []Incarnation{"b"} },
		"discarded":      func(_ *Cluster, g *Generation) { g.Discarded = []Incarnation{"c"} },
		"damaged":        func(_ *Cluster, g *Generation) { g.Instances[2].Scrub = &Scrub{Incarnation: "c", Damage: "x"} },
		"not promotable": func(c *Cluster, _ *Generation) { c.Spec.Tags = map[string]Tags{"c": {NoFailover: true}} },
	} {
		c, g := converted()
		change(c, g)
		if plan, err := c.PlanLink(); err == nil {
			t.Errorf("%s: %+v", name, plan)
		}
	}
}

func TestReleaseLeavesTheOtherStandbyAQuorum(t *testing.T) {
	c, g := converted()
	for _, released := range []bool{false, true} {
		if released {
			g.Release("b")
		}
		plan, err := c.PlanLink()
		if err != nil || plan.Standby.Name != "b" || len(plan.Keepers) != 1 || plan.Released != released {
			t.Fatalf("%+v, %v", plan, err)
		}
	}
	if rule := g.Leadership.Rule; rule.Acks != 1 || !slices.Equal(rule.Standbys, []Incarnation{"c"}) {
		t.Errorf("the saved rule is %+v", rule)
	}
}
