package sim_test

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim"
)

// The number of primaries on a host decides elections only between instances with the same WAL, and all invariants
// still hold. It is lowest on the last host, which otherwise loses every tie.
func TestWalksWithUnevenHosts(t *testing.T) {
	changed := 0
	for seed := range uint64(200) {
		o := sim.RandomOptions(seed + 1)
		for h := range o.Instances {
			o.Primaries[h] = 10 * (o.Instances - h)
		}
		o.OnDecision = func(v ha.View, d ha.Decision) {
			if v.Leadership.Phase != model.Recruiting || d.Next.Phase != model.Promoting {
				return
			}
			even := v
			even.Members = append([]ha.Member(nil), v.Members...)
			rank := map[model.Incarnation]model.Position{}
			for i, m := range even.Members {
				if even.Members[i].Primaries = 0; m.Report.Promise != nil {
					rank[m.Incarnation] = ha.Rank(&v.Leadership, m.Report.Promise.Position, m.Report.Parent)
				}
			}
			switch other := ha.Decide(even).Next; {
			case other == nil || rank[other.Primary] != rank[d.Next.Primary]:
				t.Errorf("seed %d: elected %s, but on even hosts the result is %+v", o.Seed, d.Next.Primary, other)
			case other.Primary != d.Next.Primary:
				changed++
			}
		}
		if reason := sim.Walk(o).Violation(); reason != "" {
			t.Errorf("seed %d: %s", o.Seed, reason)
		}
	}
	if changed == 0 {
		t.Error("the number of primaries decided no election")
	}
}

// While other clusters fail over, unreachable standbys leave the sync rule later, and all invariants still hold.
func TestWalksDuringMassFailover(t *testing.T) {
	postponed := 0
	for seed := range uint64(200) {
		o := sim.RandomOptions(seed + 1)
		o.MassFailover = true
		o.OnDecision = func(v ha.View, d ha.Decision) {
			for _, m := range v.Members {
				if v.Leadership.EffectiveRule().HasStandby(m.Incarnation) && d.Next.NextRule != nil &&
					!d.Next.NextRule.HasStandby(m.Incarnation) && m.Age > ha.HangTimeout &&
					m.Age <= ha.HangTimeout+ha.TickInterval {
					postponed++
				}
			}
		}
		if reason := sim.Walk(o).Violation(); reason != "" {
			t.Errorf("seed %d: %s", o.Seed, reason)
		}
	}
	if postponed == 0 {
		t.Error("no removal was postponed")
	}
}
