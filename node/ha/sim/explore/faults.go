package explore

import "github.com/pgctl/pgctl/internal/planted"

// faultSteps are what happens to a world from outside, as often as the configuration says.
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
		if n.role == primary && n.open && n.waits && s.store.phase == promoting && planted.OlderSessionsLeft.On() {
			t := *s
			t.acknowledge(i, n.end)
			e.add(&t, step{kind: stepCancelWait, a: uint8(i)})
		}
		if highest, known := s.highestTimeline(n); n.role == standby && s.used[externalPromotions] < e.ExternalPromotions && known && n.end < maxWAL && highest < 7 {
			t := *s
			t.used[externalPromotions]++
			m := &t.nodes[i]
			if planted.StrayOpen.On() {
				m.names, m.waits = namesEmpty, false
			}
			for k := range e.Nodes {
				t.conn(k, i).receives = false
			}
			m.upNode, m.upEpoch = 0, 0
			m.becomePrimary(highest + 1) // a history file that it has is skipped (P3)
			e.add(&t, step{kind: stepExternalPromote, a: uint8(i)})
		}
	}
}

// highestTimeline is the last timeline that a node was ordered to be on, false if its number was not given out yet. Somebody who
// promotes it by hand before it has received anything of that one could take the same number: only its agent
// tells that apart, while it sees it, and random walks try that.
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
