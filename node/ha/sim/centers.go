package sim

import (
	"slices"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// center is a host's data center; "" for no host.
func (w *World) center(h int) string {
	if h < 0 {
		return ""
	}
	return []string{"a", "b", "c"}[h%max(1, w.Centers)]
}

// loseCenter takes the power of all its hosts at once; they come back one by one.
func (w *World) loseCenter(center string) {
	away := w.long()
	for h := range w.hosts {
		if w.center(h) == center && w.hosts[h].up {
			w.powerOff(h)
			w.after(away+w.short(), evRelent, h, backPower, 0)
		}
	}
}

// far are the lives in other data centers than a host's for which commits may wait.
func (w *World) far(now *state, from int) (incarnations []model.Incarnation) {
	for h := range now.instances {
		if i := &now.instances[h]; w.center(h) != w.center(from) && i.Desired != model.DesiredRemoved && !w.Tags[h].AsyncOnly() {
			incarnations = append(incarnations, i.Incarnation)
		}
	}
	return incarnations
}

// spannable says whether the commits of who leads, or led last, could reach other data centers as declared.
func (w *World) spannable(intact ha.Incarnations) bool {
	now := w.raft.now()
	for h := range w.Instances {
		far := w.far(now, h)
		needs := (len(far) + 1) / 2
		far = slices.DeleteFunc(far, func(l model.Incarnation) bool { return !intact[l] })
		leads := now.leadership.Phase != model.Steady || now.leadership.Primary == now.incarnation(h)
		if leads && intact[now.incarnation(h)] && w.Revoked != h+1 && len(far) >= max(1, needs) {
			return true
		}
	}
	return false
}

// judgeCenters holds that commits never stop reaching another data center in silence, and those of a strict cluster not at all.
// A restored store does not know what they waited for.
func (w *World) judgeCenters(now *state, d *ha.Decision) {
	spans := func(r model.SyncRule) bool { return w.spans(now, r) }
	if l := &now.leadership; !w.Across || w.Lease || l.Phase == model.Unknown || !spans(l.Rule) || !spans(l.EffectiveRule()) || spans(d.Next.EffectiveRule()) {
		return
	}
	w.count("commits stay in one data center")
	told := slices.ContainsFunc(d.Events, func(e model.Event) bool { return e.Kind == "durability.fallback" })
	if !told || w.Strict && !w.Changes {
		w.violate("I1: commits are to wait for %s, and so for no other data center; strict: %v, told: %v", ruleText(*d.Next), w.Strict, told)
	}
}

// spans says whether no commit is acknowledged within the leader's data center alone.
func (w *World) spans(now *state, r model.SyncRule) bool {
	for _, incarnation := range r.Standbys {
		if w.center(now.hostOf(incarnation)) == w.center(now.hostOf(r.Primary)) {
			r.Acks--
		}
	}
	return r.Acks > 0
}
