package explore

import "github.com/pgctl/pgctl/node/ha/sim/mutation"

// faultSteps generates faults within the configured budgets.
func (e *engine) faultSteps(s *state) {
	for i := range e.Nodes {
		n := &s.nodes[i]
		if n.hasData && n.role != down && s.used[crashes] < e.Crashes {
			t := *s
			t.used[crashes]++
			t.crash(e, i)
			e.add(&t, step{kind: stepCrash, a: uint8(i)})
		}
		if n.hasData && s.used[diskLosses] < e.DiskLosses {
			t := *s
			t.used[diskLosses]++
			t.discardData(e, i)
			e.add(&t, step{kind: stepLoseDisk, a: uint8(i)})
		}
		if n.role == primary && n.open && n.waits && s.store.phase == promoting && mutation.CloseKeepsSessions.On() {
			t := *s
			t.acknowledge(i, n.end)
			e.add(&t, step{kind: stepCancelWait, a: uint8(i)})
		}
		if highest, known := s.highestTimeline(n); n.role == standby &&
			s.used[externalPromotions] < e.ExternalPromotions && known && n.end < maxWAL && highest < 7 {
			t := *s
			t.used[externalPromotions]++
			m := &t.nodes[i]
			if mutation.ExternalPrimaryCommits.On() {
				m.names, m.waits = namesEmpty, false
			}
			for k := range e.Nodes {
				t.conn(k, i).receives = false
			}
			m.upNode, m.upEpoch = 0, 0
			m.becomePrimary(highest + 1) // PostgreSQL skips timelines it has a history file for (P3)
			e.add(&t, step{kind: stepExternalPromote, a: uint8(i)})
		}
	}
}

// highestTimeline returns the highest timeline that n was directed to, or false if that timeline is not
// allocated yet. An external promotion before n has received anything of that timeline could reuse its
// number. Only a running agent can detect that, so the case is left to the random simulator.
func (s *state) highestTimeline(n *node) (uint8, bool) {
	number := max(n.timeline(n.end), n.maxTimeline)
	if n.pendingEpoch == 0 {
		return number, true
	}
	for _, r := range s.store.timelines {
		if r.epoch == n.pendingEpoch {
			return max(number, r.number), true
		}
	}
	return 0, false
}
