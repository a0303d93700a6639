package sim

import (
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// changeSpec changes one durability setting or removes an instance. It reports whether it could.
func (w *World) changeSpec() bool {
	switch w.intN(7) {
	case 0, 1:
		w.Acks = w.intN(w.Instances)
	case 2:
		w.Strict = !w.Strict && w.Tags == [len(w.Tags)]model.Tags{} // see drawExtended
	case 3:
		w.ReadFencing = !w.ReadFencing
	case 4:
		w.Lease = !w.Lease
	default:
		return w.remove(w.intN(w.Instances))
	}
	w.tracef(-1, "spec: acks %d, strict %v, read fencing %v, lease %v", w.Acks, w.Strict, w.ReadFencing, w.Lease)
	return true
}

// remove scales the cluster down by the standby on h. Once the standby is gone, the cluster scales up again.
func (w *World) remove(h int) bool {
	now := w.raft.latest()
	i := now.instances[h]
	if w.raft.leader < 0 || now.leadership.Phase != model.Steady ||
		now.leadership.Primary == i.Incarnation || i.Desired == model.DesiredRemoved {
		return false
	}
	w.tracef(h, "instance marked for removal")
	instances := slices.Clone(now.instances)
	instances[h].Desired = model.DesiredRemoved
	w.raft.amend(state{leadership: now.leadership, instances: instances})
	w.replicate(w.raft.leader)
	return true
}

// removable returns the leaving instances that are in no sync rule and are stopped or long unreachable. It
// mirrors the removal condition in package node.
func removable(l model.Leadership, members []ha.Member) (gone []model.Incarnation) {
	for i := range members {
		m := &members[i]
		named := m.Incarnation == l.Primary || m.Incarnation == l.Rule.Primary ||
			ha.JointRule(ha.ElectionRule(&l), l.EffectiveRule()).HasStandby(m.Incarnation)
		stopped := m.Report.Incarnation == m.Incarnation && m.Age <= ha.ContactTimeout &&
			(m.Report.State == ha.Down || m.Report.State == ha.Absent)
		if m.Leaving && !named && (stopped || m.Age > ha.HangTimeout) {
			gone = append(gone, m.Incarnation)
		}
	}
	return gone
}

// desiredInstances returns the number of instances that are not being removed.
func (s *state) desiredInstances() (n int) {
	for _, i := range s.instances {
		if i.Desired != model.DesiredRemoved {
			n++
		}
	}
	return n
}

// mode returns the mode in the spec.
func (w *World) mode() model.Mode {
	if w.Lease {
		return model.Lease
	}
	return model.Quorum
}

// usesLeases reports whether the cluster may use leases at any point of this walk.
func (w *World) usesLeases() bool { return w.Lease || w.ReadFencing || w.SpecChanges }

// leaseAcquired reports whether h has held a lease since the cluster began to use leases. It discards the
// lease if the cluster no longer uses them.
func (w *World) leaseAcquired(h int, l model.Leadership) bool {
	x := &w.hosts[h]
	if !l.UsesLease() {
		x.lease = lease{}
	}
	return x.lease.epoch > 0
}
