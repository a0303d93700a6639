package ha

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// GuardState is what the agent knows about the dead-man switch of its host.
type GuardState struct {
	Armed    bool          `json:"armed,omitempty"`    // it has a deadline for this instance
	Stale    bool          `json:"stale,omitempty"`    // that deadline names another postmaster
	Trouble  string        `json:"trouble,omitempty"`  // why nobody would act on it; "" while a guard answers
	Silent   time.Duration `json:"silent,omitempty"`   // for how long there has been trouble
	Required bool          `json:"required,omitempty"` // without a guard the instance may not serve as a lease leader
}

// guardSteps take a deadline back once nothing can be acknowledged without it, and give a serving leader
// its deadline when it has none.
func guardSteps(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	if s.Guard == nil {
		return nil
	}
	isPrimary := l.Primary == v.Self.Incarnation && l.Phase == model.Steady && v.Self.Desired != model.DesiredStopped
	stopped := s.State == Down || s.State == Running && !s.Primary
	quorum := isPrimary && !l.UsesLease() // from then on its rule protects: one of nobody lets nobody else lead
	switch {
	case s.Guard.Armed && (stopped || quorum):
		return []Step{{Do: Disarm, Why: "it needs no lease"}}
	case (!s.Guard.Armed || s.Guard.Stale) && isPrimary && l.UsesLease() && v.Lease > LeaseStopMargin && s.Primary && s.State == Running &&
		(s.Open || s.Guard.Required && l.Serving) && s.Guard.Trouble == "":
		return []Step{{Do: Arm, Epoch: l.Epoch, Why: "it leads by a lease"}}
	}
	return nil
}

// leaseExpiring says whether a lease ends now that protects what the leader does. Before a cluster changes to
// lease mode that is so from its first lease on: the change may be committed and not be known here. A leader that
// serves when its reads are tied to a lease has yet to get one.
func leaseExpiring(v InstanceView) bool {
	l := v.Leadership
	return (l.Mode == model.Lease || l.UsesLease() && v.Held) && v.Lease <= LeaseStopMargin
}

// mayServe says whether a leader may let clients in: one that needs a lease with enough left of it, and
// guarded where that is required.
func mayServe(v InstanceView) bool {
	if !v.Leadership.RequiresLease() {
		return true
	}
	g := v.Server.Guard
	return v.Lease > LeaseStopMargin && (g == nil || !g.Required || g.Armed && g.Trouble == "")
}

// Unguarded says why nobody would stop an instance that leads by a lease, or "": also for instances that
// need no guard, and where none is wanted.
func (v InstanceView) Unguarded() string {
	l, g := v.Leadership, v.Server.Guard
	isPrimary := l.Phase == model.Steady && l.Primary == v.Self.Incarnation || l.Phase == model.Recruiting && l.Rule.Primary == v.Self.Incarnation && v.Server.Open
	if g == nil || !l.RequiresLease() || !isPrimary { // an old leader could go on leading
		return ""
	}
	return g.Trouble
}

// VouchRequest is what the leader of a lease cluster asks a member: to note that it is one of those who
// are asked, and, when the leader hears no server of the store, whether it may go on.
type VouchRequest struct {
	Instance string              `json:"instance"` // the member
	Primary  model.Incarnation   `json:"leader"`
	Epoch    model.Epoch         `json:"epoch"`
	Members  []model.Incarnation `json:"members"` // all who are asked; a leader goes on only if all of them agree
	GoOn     bool                `json:"goOn"`    // not only a note
}

// VouchAnswer is a member's, when it agrees.
type VouchAnswer struct {
	Listed bool `json:"listed"` // it noted that it will be asked; one without data has nothing to note it beside
}

// RefuseVouch says why a member does not agree, or nil. pledged is the highest epoch that it pledged to,
// or is about to; known is the leadership as its host knows it.
func RefuseVouch(req VouchRequest, self model.Incarnation, promised model.Epoch, known model.Leadership) error {
	switch {
	case !slices.Contains(req.Members, self):
		return model.Errorf(model.CodeConflict, "life %s is not among those who are asked", self)
	case promised > req.Epoch:
		return model.Errorf(model.CodeRefused, "it pledged to epoch %d", promised)
	case known.Epoch > req.Epoch:
		return model.Errorf(model.CodeRefused, "epoch %d has begun", known.Epoch)
	case known.Epoch == req.Epoch && known.Primary != req.Primary:
		return model.Errorf(model.CodeRefused, "life %s does not lead epoch %d", req.Primary, req.Epoch)
	}
	return nil
}

// failsafeEligible says whether a member of a lease cluster may lead: only if the old leader asks it before it goes
// on without the servers, or needs nobody's leave any more.
func failsafeEligible(v View, m *Member) bool {
	l := v.Leadership
	return planted.StrangerPromoted.On() || l.Mode != model.Lease || m.Incarnation == l.Rule.Primary || m.Report.Listed == l.Rule.Primary || oldPrimaryStopped(v) ||
		l.Switchover != nil && l.Switchover.Lossy && l.Switchover.To == m.Incarnation
}

// oldPrimaryStopped says whether the old leader is known to have stopped since this epoch began.
func oldPrimaryStopped(v View) bool {
	l := v.Leadership
	old := v.member(l.Rule.Primary)
	if p := l.Switchover; p != nil && p.StoppedAt.Known() {
		return true
	}
	if old == nil || !old.inContact() || l.Switchover != nil && l.Switchover.From == "" { // a restored store does not know who led
		return false
	}
	p := old.Report.Promise
	return p != nil && p.Epoch == l.Epoch || old.Report.State == Down && old.Report.Epoch == l.Epoch
}

// leaseWaitReason says why a cluster whose old leader went by a lease cannot choose yet, or "".
func leaseWaitReason(v View, recruits []*Member) string {
	l := v.Leadership
	if !oldPrimaryStopped(v) {
		margin := LeaseMargin
		if planted.LeaseWithoutMargin.On() {
			margin = 0
		}
		if left := LeaseTime + margin - v.LeaseAge; left > 0 {
			return fmt.Sprintf("the old leader's lease may hold for %s more", left.Round(Tick))
		}
		if left := failsafeRemaining(recruits, l.Mode); left > 0 {
			return fmt.Sprintf("the old leader may go on for %s more: its members vouched for it", left.Round(Tick))
		}
	}
	for i := range v.Members {
		// In quorum mode enough have pledged: they have every commit. Here it is a courtesy, and nobody waits for it for long,
		// unless the store was restored: then any of them may be the old leader.
		restored := l.Switchover != nil && l.Switchover.Lossy && l.Switchover.From == ""
		if l.Mode == model.Quorum || !restored && (v.PhaseAge > PromotionStall || l.Switchover != nil && l.Switchover.Lossy) {
			break
		}
		m := &v.Members[i]
		promised := m.Report.Promise != nil && m.Report.Promise.Epoch == l.Epoch && m.inContact()
		eligible := m.Report.State != Absent && m.Report.State != Making && m.Report.IncarnationLost == "" && m.Idle <= PromotionStall
		if m.Incarnation != l.Rule.Primary && m.hasReport() && m.Age <= m.detectionTimeout() && eligible && !promised && m.promotionBlocker() == "" {
			return m.Instance + " is not silent but has not pledged yet"
		}
	}
	return ""
}

// failsafeRemaining is how long the old leader may go on because members agreed to it. It needs all of them, and who
// pledged agrees no more: the one that agreed least lately counts. In quorum mode some recruit was asked, and the
// others may be new to the old leader: there the one that agreed last counts.
func failsafeRemaining(recruits []*Member, mode model.Mode) (left time.Duration) {
	for i, m := range recruits {
		own := LeaseTime + LeaseMargin - m.Report.Vouched - m.Age
		if i == 0 || (own < left) == (mode == model.Lease) {
			left = own
		}
	}
	return left
}

// unregisteredReason names a member that pledged but may not lead, because the old leader would go on without it.
func unregisteredReason(v View) string {
	for i := range v.Members {
		if m := &v.Members[i]; m.Report.Promise != nil && m.Report.Promise.Epoch == v.Leadership.Epoch && !failsafeEligible(v, m) {
			return fmt.Sprintf("%s pledged, but the old leader never told it that it would be asked: it may not lead as long as %s is not known to have stopped",
				m.Instance, v.nameOf(v.Leadership.Rule.Primary))
		}
	}
	return ""
}
