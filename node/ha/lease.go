package ha

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// GuardState is the agent's knowledge of the host's guard, the process that kills a primary whose lease has
// expired.
type GuardState struct {
	// Armed is true if the guard has a deadline for this instance.
	Armed bool `json:"armed,omitempty"`
	// Stale is true if that deadline refers to a previous postmaster.
	Stale bool `json:"stale,omitempty"`
	// Failure, if not empty, is why the guard would not enforce a deadline.
	Failure string `json:"failure,omitempty"`
	// FailingFor is how long Failure has been set.
	FailingFor time.Duration `json:"failingFor,omitempty"`
	// Required is true if a primary that depends on a lease must not serve without a working guard.
	Required bool `json:"required,omitempty"`
}

// guardSteps arms the guard for a primary that serves under a lease, and disarms it once safety no longer
// depends on the lease.
func guardSteps(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	if s.Guard == nil {
		return nil
	}
	isPrimary := l.Primary == v.Self.Incarnation && l.Phase == model.Steady && v.Self.Desired != model.DesiredStopped
	stopped := s.State == Down || s.State == Running && !s.Primary
	quorum := isPrimary && !l.UsesLease() // the sync rule takes over; an empty one permits no failover
	switch {
	case s.Guard.Armed && (stopped || quorum):
		return []Step{{Action: Disarm, Reason: "instance no longer needs a lease"}}
	case (!s.Guard.Armed || s.Guard.Stale) && isPrimary && l.UsesLease() && v.LeaseRemaining > LeaseStopMargin &&
		s.Primary && s.State == Running &&
		(s.Open || s.Guard.Required && l.Serving) && s.Guard.Failure == "":
		return []Step{{Action: Arm, Epoch: l.Epoch, Reason: "primary depends on a lease"}}
	}
	return nil
}

// leaseExpiring reports whether the primary depends on a lease that has expired or is about to. Outside lease
// mode the dependency begins with the first lease acquired. From then on a change to lease mode may be
// committed without this host knowing; before, a primary on which read fencing was just enabled must keep
// serving.
func leaseExpiring(v InstanceView) bool {
	l := v.Leadership
	return (l.Mode == model.Lease || l.UsesLease() && v.LeaseAcquired) && v.LeaseRemaining <= LeaseStopMargin
}

// mayServe reports whether the lease and the guard, where required, allow the primary to admit clients.
func mayServe(v InstanceView) bool {
	if !v.Leadership.RequiresLease() {
		return true
	}
	g := v.Postgres.Guard
	return v.LeaseRemaining > LeaseStopMargin && (g == nil || !g.Required || g.Armed && g.Failure == "")
}

// Unguarded returns why the guard would not stop this primary when its lease expires. It returns "" if the
// guard is working, disabled or not needed.
func (v InstanceView) Unguarded() string {
	l, g := v.Leadership, v.Postgres.Guard
	isPrimary := l.Phase == model.Steady && l.Primary == v.Self.Incarnation ||
		l.Phase == model.Recruiting && l.Rule.Primary == v.Self.Incarnation && v.Postgres.Open
	// isPrimary includes an old primary that could still resume.
	if g == nil || !l.RequiresLease() || !isPrimary {
		return ""
	}
	return g.Failure
}

// FailsafeRequest is sent by a primary that depends on a lease to every other member. As in Patroni's
// failsafe mode, a primary that cannot reach the Raft servers keeps serving as long as all members approve.
type FailsafeRequest struct {
	// Instance is the name of the recipient.
	Instance string            `json:"instance"`
	Primary  model.Incarnation `json:"primary"`
	Epoch    model.Epoch       `json:"epoch"`
	// Members lists all members whose approval the primary needs.
	Members []model.Incarnation `json:"members"`
	// Extend asks for approval to keep serving. Without it, the recipient only sets Local.FailsafePrimary.
	Extend bool `json:"extend"`
}

// FailsafeResponse is a member's approval of a [FailsafeRequest].
type FailsafeResponse struct {
	// Registered is true if the member has stored Local.FailsafePrimary, which requires a data directory.
	Registered bool `json:"registered"`
}

// CheckFailsafe returns an error if member self must reject req. promised is the highest epoch that it has
// promised or is about to promise, and known is its host's copy of the Leadership.
func CheckFailsafe(req FailsafeRequest, self model.Incarnation, promised model.Epoch, known model.Leadership) error {
	switch {
	case !slices.Contains(req.Members, self):
		return model.Errorf(model.CodeConflict, "incarnation %s is not part of the failsafe check", self)
	case promised > req.Epoch:
		return model.Errorf(model.CodeRefused, "instance has already promised epoch %d", promised)
	case known.Epoch > req.Epoch:
		return model.Errorf(model.CodeRefused, "epoch %d has already started", known.Epoch)
	case known.Epoch == req.Epoch && known.Primary != req.Primary:
		return model.Errorf(model.CodeRefused, "incarnation %s is not the primary of epoch %d", req.Primary, req.Epoch)
	}
	return nil
}

// failsafeEligible reports whether m may be recruited in lease mode. Unless the old primary has stopped, its
// failsafe checks must include m; otherwise it could keep serving after m's promotion.
func failsafeEligible(v View, m *Member) bool {
	l := v.Leadership
	return l.Mode != model.Lease || m.Incarnation == l.Rule.Primary ||
		m.Report.FailsafePrimary == l.Rule.Primary || oldPrimaryStopped(v) ||
		l.Switchover != nil && l.Switchover.Lossy && l.Switchover.To == m.Incarnation
}

// oldPrimaryStopped reports whether the old primary is known to have stopped in this epoch.
func oldPrimaryStopped(v View) bool {
	l := v.Leadership
	old := v.member(l.Rule.Primary)
	if p := l.Switchover; p != nil && p.StoppedAt.Known() {
		return true
	}
	// From is empty after a restore, when the store does not know which instance was the primary.
	if old == nil || !old.inContact() || l.Switchover != nil && l.Switchover.From == "" {
		return false
	}
	p := old.Report.Promise
	return p != nil && p.Epoch == l.Epoch || old.Report.State == Down && old.Report.Epoch == l.Epoch
}

// leaseWaitReason returns why an election in a cluster that uses leases must still wait, or "".
func leaseWaitReason(v View, recruits []*Member) string {
	l := v.Leadership
	if !oldPrimaryStopped(v) {
		if left := LeaseDuration + LeaseMargin - v.LeaseAge; left > 0 {
			return fmt.Sprintf("waiting %s for the old primary's lease to expire", left.Round(TickInterval))
		}
		if left := failsafeRemaining(recruits, l.Mode); left > 0 {
			return fmt.Sprintf("waiting %s for the old primary's failsafe lease extension to expire",
				left.Round(TickInterval))
		}
	}
	for i := range v.Members {
		// In quorum mode the recruits already have every commit. In lease mode more promises only reduce the
		// loss, so the wait is bounded, except after a restore, when any member may be the old primary.
		restored := l.Switchover != nil && l.Switchover.Lossy && l.Switchover.From == ""
		if l.Mode == model.Quorum ||
			!restored && (v.PhaseAge > ProgressTimeout || l.Switchover != nil && l.Switchover.Lossy) {
			break
		}
		m := &v.Members[i]
		promised := m.Report.Promise != nil && m.Report.Promise.Epoch == l.Epoch && m.inContact()
		canPromise := m.Report.State != Absent && m.Report.State != Initializing &&
			m.Report.IncarnationLost == "" && m.IdleFor <= ProgressTimeout
		if m.Incarnation != l.Rule.Primary && m.hasReport() && !m.failed() && canPromise &&
			!promised && m.promotionBlocker() == "" {
			return m.Instance + " is reachable but has not joined the election yet"
		}
	}
	return ""
}

// failsafeRemaining returns how long the old primary may keep serving on failsafe approvals. It needs the
// approval of all members, and recruits no longer approve, so in lease mode the oldest approval is the bound.
// In quorum mode some recruits may be unknown to the old primary, so the newest approval is used.
func failsafeRemaining(recruits []*Member, mode model.Mode) (left time.Duration) {
	for i, m := range recruits {
		own := LeaseDuration + LeaseMargin - m.Report.FailsafeAge - m.Age
		if i == 0 || (own < left) == (mode == model.Lease) {
			left = own
		}
	}
	return left
}

// unregisteredReason describes a member that has promised but is not failsafeEligible, or returns "".
func unregisteredReason(v View) string {
	for i := range v.Members {
		m := &v.Members[i]
		if m.Report.Promise != nil && m.Report.Promise.Epoch == v.Leadership.Epoch && !failsafeEligible(v, m) {
			return fmt.Sprintf("%s is not covered by the old primary's failsafe checks "+
				"and cannot be promoted until %s is known to have stopped",
				m.Instance, v.nameOf(v.Leadership.Rule.Primary))
		}
	}
	return ""
}
