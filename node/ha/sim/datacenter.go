package sim

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// dataCenter returns the data center of host h, or "" if h is negative.
func (w *World) dataCenter(h int) string {
	if h < 0 {
		return ""
	}
	return []string{"a", "b", "c"}[h%max(1, w.DataCenters)]
}

// failDataCenter powers off all hosts of a data center at once. They restart one by one.
func (w *World) failDataCenter(center string) {
	downtime := w.longDuration()
	for h := range w.hosts {
		if w.dataCenter(h) == center && w.hosts[h].up {
			w.powerOff(h)
			w.after(downtime+w.shortDuration(), evRepair, h, repairPower, 0)
		}
	}
}

// remoteStandbys returns the potential synchronous standbys outside the data center of host from.
func (w *World) remoteStandbys(now *state, from int) (incarnations []model.Incarnation) {
	for h := range now.instances {
		i := &now.instances[h]
		if w.dataCenter(h) != w.dataCenter(from) && i.Desired != model.DesiredRemoved && !w.Tags[h].AsyncOnly() {
			incarnations = append(incarnations, i.Incarnation)
		}
	}
	return incarnations
}

// canSpanDataCenters reports whether the primary, or any candidate during an election, has enough intact
// standbys in other data centers to satisfy the spec.
func (w *World) canSpanDataCenters(intact ha.IncarnationSet) bool {
	now := w.raft.latest()
	for h := range w.Instances {
		remote := w.remoteStandbys(now, h)
		needs := (len(remote) + 1) / 2
		remote = slices.DeleteFunc(remote, func(l model.Incarnation) bool { return !intact[l] })
		leads := now.leadership.Phase != model.Steady || now.leadership.Primary == now.incarnation(h)
		if leads && intact[now.incarnation(h)] && w.NoFailover != h+1 && len(remote) >= max(1, needs) {
			return true
		}
	}
	return false
}

// checkDataCenters checks that a decision gives up cross-data-center durability only with an event, and never
// in a strict cluster. A restored store is exempt because its sync rule may be outdated.
func (w *World) checkDataCenters(now *state, d *ha.Decision) {
	spans := func(r model.SyncRule) bool { return w.spansDataCenters(now, r) }
	l := &now.leadership
	if !w.CrossDataCenter || w.Lease || l.Phase == model.Unknown || !spans(l.Rule) || !spans(l.EffectiveRule()) ||
		spans(d.Next.EffectiveRule()) {
		return
	}
	w.count("commits stay in one data center")
	announced := slices.ContainsFunc(d.Events, func(e model.Event) bool { return e.Kind == model.EventDurabilityFallback })
	if !announced || w.Strict && !w.SpecChanges {
		w.violate("I1: sync rule %s requires no other data center (strict %v, event %v)",
			ruleText(*d.Next), w.Strict, announced)
	}
}

// spansDataCenters reports whether r requires an acknowledgement from outside the primary's data center.
func (w *World) spansDataCenters(now *state, r model.SyncRule) bool {
	for _, incarnation := range r.Standbys {
		if w.dataCenter(now.hostOf(incarnation)) == w.dataCenter(now.hostOf(r.Primary)) {
			r.Acks--
		}
	}
	return r.Acks > 0
}
