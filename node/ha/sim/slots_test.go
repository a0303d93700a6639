package sim_test

import (
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/ha/sim"
)

// Every other host has a logical slot. It decides elections only between instances with the same WAL, no requested
// switchover loses it, and all invariants still hold, including recovery when no candidate has it.
func TestWalksWithLogicalSlot(t *testing.T) {
	var preferred, lacking, switchovers int
	for seed := range uint64(200) {
		o := sim.RandomOptions(seed + 1)
		for h := range o.Instances {
			o.LogicalSlot[h] = h%2 == 0
		}
		o.OnDecision = func(v ha.View, d ha.Decision) {
			without := v
			without.Members = slices.Clone(v.Members)
			has, rank := map[model.Incarnation]bool{}, map[model.Incarnation]model.Position{}
			for i, m := range v.Members {
				has[m.Incarnation], without.Members[i].Report.LogicalSlots = m.Report.LogicalSlots != nil, nil
				if m.Report.Promise != nil {
					rank[m.Incarnation] = ha.Rank(&v.Leadership, m.Report.Promise.Position, m.Report.Parent)
				}
			}
			requested := v.Request != nil && !v.Request.Failover && v.Leadership.Phase == model.Steady
			if p := d.Next.Switchover; requested && p != nil && has[p.From] {
				if switchovers++; !has[p.To] {
					t.Errorf("seed %d: the switchover to %s loses the slot", o.Seed, p.To)
				}
			}
			if v.Leadership.Phase != model.Recruiting || d.Next.Phase != model.Promoting {
				return
			}
			switch winner, other := d.Next.Primary, ha.Decide(without).Next; {
			case other == nil || rank[other.Primary] != rank[winner] || other.Primary != winner && !has[winner]:
				t.Errorf("seed %d: elected %s, but without slots the result is %+v", o.Seed, winner, other)
			case other.Primary != winner:
				preferred++
			case !has[winner]:
				lacking++
			}
		}
		if reason := sim.Walk(o).Violation(); reason != "" {
			t.Errorf("seed %d: %s", o.Seed, reason)
		}
	}
	t.Logf("the slot decided %d elections, %d winners lacked it, %d switchovers kept it", preferred, lacking, switchovers)
	if min(preferred, lacking, switchovers) == 0 {
		t.Error("one of these never happened")
	}
}
