package sim

import (
	"slices"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// changeSpec changes one thing that the cluster's manifest says about its durability.
func (w *World) changeSpec() bool {
	switch w.intN(7) {
	case 0, 1:
		w.Acks = w.intN(w.Instances)
	case 2:
		w.Strict = !w.Strict && w.Tags == [len(w.Tags)]model.Tags{} // see drawTags
	case 3:
		w.ReadFencing = !w.ReadFencing
	case 4:
		w.Lease = !w.Lease
	default:
		return w.remove(w.intN(w.Instances))
	}
	w.tracef(-1, "declared: %d acknowledgements, strict %v, reads fenced %v, lease %v", w.Acks, w.Strict, w.ReadFencing, w.Lease)
	return true
}

// remove has an instance leave the cluster, as fewer of them are declared: never the leader. As soon as it is gone one more
// is declared again.
func (w *World) remove(h int) bool {
	now := w.raft.latest()
	if i := now.instances[h]; w.raft.leader < 0 || now.leadership.Phase != model.Steady || now.leadership.Primary == i.Incarnation || i.Desired == model.DesiredRemoved {
		return false
	}
	w.tracef(h, "its instance is to be removed")
	instances := slices.Clone(now.instances)
	instances[h].Desired = model.DesiredRemoved
	w.raft.amend(state{leadership: now.leadership, instances: instances})
	w.replicate(w.raft.leader)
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

// desiredInstances is how many instances are declared.
func (s *state) desiredInstances() (n int) {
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

// usesLeases says whether leaders go by leases in this walk, at times.
func (w *World) usesLeases() bool { return w.Lease || w.ReadFencing || w.Changes }

// leaseAcquired says whether a host has held a lease since the cluster went by leases, as node's.
func (w *World) leaseAcquired(h int, l model.Leadership) bool {
	x := &w.hosts[h]
	if !l.UsesLease() {
		x.lease = lease{}
	}
	return x.lease.epoch > 0
}
