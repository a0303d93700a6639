package sim

import (
	"slices"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// redeclare changes one thing that the cluster's manifest says about its durability.
func (w *World) redeclare() bool {
	switch w.n(7) {
	case 0, 1:
		w.Acks = w.n(w.Instances)
	case 2:
		w.Strict = !w.Strict && w.Tags == [len(w.Tags)]model.Tags{} // see drawTags
	case 3:
		w.Fenced = !w.Fenced
	case 4:
		w.Lease = !w.Lease
	default:
		return w.remove(w.n(w.Instances))
	}
	w.say(-1, "declared: %d acknowledgements, strict %v, reads fenced %v, lease %v", w.Acks, w.Strict, w.Fenced, w.Lease)
	return true
}

// remove has an instance leave the cluster, as fewer of them are declared: never the leader. As soon as it is gone one more
// is declared again.
func (w *World) remove(h int) bool {
	now := w.raft.now()
	if i := now.instances[h]; w.raft.leader < 0 || now.leadership.Phase != model.Steady || now.leadership.Primary == i.Incarnation || i.Desired == model.DesiredRemoved {
		return false
	}
	w.say(h, "its instance is to be removed")
	instances := slices.Clone(now.instances)
	instances[h].Desired = model.DesiredRemoved
	w.raft.amend(state{leadership: now.leadership, instances: instances})
	w.spread(w.raft.leader)
	return true
}

// removable are leaving instances that no rule names any more and whose server is down, or whose host has been silent for
// long. As node's.
func removable(l model.Leadership, members []ha.Member) (gone []model.Incarnation) {
	for i := range members {
		m := &members[i]
		named := m.Incarnation == l.Primary || m.Incarnation == l.Rule.Primary || ha.Joint(ha.Binding(&l), l.EffectiveRule()).HasStandby(m.Incarnation)
		stopped := m.Report.Incarnation == m.Incarnation && m.Age <= ha.Fresh && (m.Report.State == ha.Down || m.Report.State == ha.Absent)
		if m.Leaving && !named && (stopped || m.Age > ha.DetectMost) {
			gone = append(gone, m.Incarnation)
		}
	}
	return gone
}

// staying is how many instances are declared.
func (s *state) staying() (n int) {
	for _, i := range s.instances {
		if i.Desired != model.DesiredRemoved {
			n++
		}
	}
	return n
}

// mode is the declared one.
func (w *World) mode() model.Mode {
	if w.Lease {
		return model.Lease
	}
	return model.Quorum
}

// expires says whether leaders go by leases in this walk, at times.
func (w *World) expires() bool { return w.Lease || w.Fenced || w.Changes }

// held says whether a host has held a lease since the cluster went by leases, as node's.
func (w *World) held(h int, l model.Leadership) bool {
	x := &w.hosts[h]
	if !l.UsesLease() {
		x.lease = lease{}
	}
	return x.lease.epoch > 0
}
