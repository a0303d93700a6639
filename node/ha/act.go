package ha

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Act returns the steps that the agent should perform next, in order. It is level-triggered: an agent that
// has restarted or missed updates does the same as one that saw them all.
func Act(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	isPrimary := l.Primary == v.Self.Incarnation
	if s.Busy != "" {
		return nil
	}
	v.Local = v.CorrectedLocal()
	if steps := guardSteps(v); steps != nil {
		return steps
	}
	switch {
	case v.Self.Desired == model.DesiredStopped,
		v.Self.Desired == model.DesiredRemoved && !referenced(l, v.Self.Incarnation):
		return stopIfRunning(v, PlannedStopTimeout, "instance is marked as stopped or removed")
	case v.Local.Overtaken:
		return stopIfRunning(v, FailoverStopTimeout, "the primary has gone back in time")
	case s.DirectoryError != "":
		return nil
	case s.Directory == NoDirectory:
		return createDataDirectory(v)
	case s.WALWait > 0 && s.Upstream == UnknownUpstream && !v.Local.halfRewound():
		return []Step{{
			Action: Detach,
			Epoch:  l.Epoch,
			Reason: "standby accepts no connections and may still have an upstream",
		}}
	case s.WALWait > 0 && s.Upstream == "" && !v.Local.halfRewound():
		return []Step{{Action: ScanWAL, Reason: "standby accepts no connections until it receives more WAL"}}
	case l.Phase == model.Unknown: // before the next case: a restored store may be behind Local
		return actUnknown(v)
	case v.Local.Promise > l.Epoch || v.Local.Rule != nil && v.Local.Rule.Epoch > l.Epoch:
		return nil // this host's copy of the store is stale
	}
	if v.Self.Restart > v.Local.Restarted && l.Phase == model.Steady && s.State == Running && v.Local.RewindEpoch == 0 {
		return []Step{{Action: Restart, Timeout: PlannedStopTimeout, Reason: "restart requested"}}
	}
	if s.StartedExternally { // it may commit without standbys or admit clients too early
		return stopIfRunning(v, FailoverStopTimeout, "PostgreSQL was started outside pgctl")
	}
	if s.SyncOverriddenFor > FenceAfter { // closing would need the same configuration files
		return stopIfRunning(v, FailoverStopTimeout,
			"synchronous_standby_names was overridden and could not be restored")
	}
	if leaseExpiredInElection(v) {
		return []Step{{Action: Stop, Timeout: FailoverStopTimeout, Reason: "lease expired"}}
	}
	switch l.Phase {
	case model.Bootstrapping:
		if isPrimary && s.State == Down {
			return []Step{{Action: Start, Reason: "first start of the cluster"}}
		}
		return nil
	case model.Recruiting:
		if steps := actRecruiting(v); steps != nil || !isolated(v) {
			return steps
		}
		return selfFence
	case model.Promoting:
		if isPrimary {
			return actPromoting(v)
		}
		return actStandby(v)
	case model.Steady:
		if isPrimary {
			return actPrimary(v)
		}
		return actStandby(v)
	}
	return nil
}

// leaseExpiredInElection reports whether the old primary must stop during an election. Only the lease fences
// it, so its successor may be promoted as soon as the lease has expired.
func leaseExpiredInElection(v InstanceView) bool {
	l, s := v.Leadership, v.Postgres
	election := l.Phase == model.Recruiting || l.Phase == model.Promoting
	return election && leaseExpiring(v) && l.Rule.Primary == v.Self.Incarnation && l.Primary != v.Self.Incarnation &&
		s.Open && (s.Primary || s.State == Starting)
}

// isolated reports whether an open primary has lost both its standbys and the Raft servers. It would never
// learn of a failover, so its clients would block forever or read increasingly stale data.
func isolated(v InstanceView) bool {
	s := &v.Postgres
	unacked := s.CommitWait > FenceAfter || v.Leadership.EffectiveRule().Acks > 0 && v.UnackedFor > FenceAfter
	return s.State == Running && s.Primary && s.Open && unacked && v.StoreAge > FenceAfter
}

var selfFence = []Step{{Action: Close, Reason: "lost contact with the synchronous standbys and all Raft servers"}}

// missingDataReason returns why a missing data directory must not be recreated under the same incarnation, or
// "". An incarnation that may have acknowledged commits must be reported as lost instead.
func missingDataReason(l model.Leadership, incarnation model.Incarnation) string {
	if l.Phase != model.Bootstrapping && referenced(l, incarnation) {
		return "data directory is missing"
	}
	return ""
}

// referenced reports whether the incarnation is the primary or appears, even as lost, in any sync rule that
// may be in effect.
func referenced(l model.Leadership, incarnation model.Incarnation) bool {
	joint := JointRule(ElectionRule(&l), l.EffectiveRule())
	return l.Primary == incarnation || l.Rule.Primary == incarnation || joint.HasStandby(incarnation) ||
		slices.Contains(joint.Lost, incarnation)
}

func createDataDirectory(v InstanceView) []Step {
	l := v.Leadership
	switch {
	case missingDataReason(l, v.Self.Incarnation) != "":
		return nil
	case l.Phase == model.Bootstrapping && l.Primary == v.Self.Incarnation:
		return []Step{{Action: Initialize, Reason: "first instance of a new cluster"}}
	case (l.Phase == model.Steady || l.Phase == model.Promoting) && v.Source != nil &&
		v.Source.Incarnation == l.Primary && v.Source.Epoch == l.Epoch:
		return []Step{{Action: Clone, Epoch: l.Epoch, Reason: "instance has no data directory"}}
	}
	return nil
}

func stopIfRunning(v InstanceView, timeout time.Duration, reason string) []Step {
	if v.Postgres.State == Down || v.Postgres.Directory == NoDirectory {
		return nil
	}
	return []Step{{Action: Stop, Timeout: timeout, Reason: reason}}
}

// actRecruiting takes part in an election. The instance first ensures that it cannot acknowledge WAL to an
// earlier primary, and only then reports its WAL position.
func actRecruiting(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	running := s.State == Running || s.State == Starting
	_, chosen := l.Chosen()
	if directSwitchover(&l) {
		return actSwitchover(v)
	}
	if v.IsBeingCompared() {
		return scanStopped(s)
	}
	if p := l.Switchover; p != nil && p.From == v.Self.Incarnation && running && s.Primary {
		return []Step{{Action: Stop, Timeout: PlannedStopTimeout, Epoch: l.Epoch, Reason: "switchover requested"}}
	}
	switch {
	case l.Rule.Primary == v.Self.Incarnation && s.Primary && s.State == Running &&
		promotedExternally(&l, v.Self.Incarnation, s.Timeline):
		return []Step{{Action: Stop, Timeout: FailoverStopTimeout, Reason: "instance was promoted outside pgctl"}}
	case l.Rule.Primary == v.Self.Incarnation && s.Primary && running && !chosen:
		return nil // it may yet resume, and cannot commit without its standbys
	case s.Primary && running:
		return []Step{{Action: Stop, Timeout: FailoverStopTimeout, Reason: "another primary has been elected"}}
	}
	if steps, busy := actCatchUp(v); busy {
		return steps
	}
	return detachAndPromise(v, Step{Action: RecordPromise, Epoch: l.Epoch, Reason: "election started"})
}

// detachAndPromise returns the next step towards a running standby without an upstream, and finally promise.
func detachAndPromise(v InstanceView, promise Step) []Step {
	s := v.Postgres
	switch {
	case v.Local.halfRewound():
		return nil // the data directory is unusable until pg_rewind completes
	case s.State == Down && shouldDelayStart(v):
		return nil
	case s.State == Down:
		return []Step{{Action: Start, Standby: true, Reason: "instance is needed for the election"}}
	case s.WALWait > 0 && s.Upstream != "": // the upstream is not sending the WAL it needs
		return []Step{{Action: Detach, Epoch: promise.Epoch, Reason: promise.Reason}}
	case s.State != Running:
		return nil
	case s.Receiver != "" || s.Upstream != "":
		return []Step{{Action: Detach, Epoch: promise.Epoch, Reason: promise.Reason}}
	case v.Local.Promise < promise.Epoch && s.Position.Known():
		return []Step{promise}
	}
	return nil
}

// actPromoting promotes the elected instance, closed to clients, once it can receive no more WAL.
func actPromoting(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	if len(l.History) == 0 {
		return nil // no timeline was allocated
	}
	record := l.History[len(l.History)-1]
	allocated := record.Timeline
	switch {
	case staleElection(&v) != "":
		return nil
	case s.State == Down:
		promoted := s.Promoted != nil && s.Promoted.Epoch == l.Epoch // pg_control lags until the next checkpoint
		return []Step{{
			Action:  Start,
			Standby: s.StandbySignal || s.Timeline != allocated && !promoted,
			Reason:  "instance is about to be promoted",
		}}
	case s.State != Running:
		return nil
	case s.Primary && s.Timeline == allocated && s.Promoted != nil && s.Promoted.Epoch == l.Epoch:
		return reconcileSlots(v)
	case s.Primary && s.Timeline == allocated: // the agent crashed before recording the promotion
		return []Step{{Action: Promote, Epoch: l.Epoch, Timeline: allocated, Reason: "recording a completed promotion"}}
	case s.Primary:
		return []Step{{
			Action:  Stop,
			Timeout: FailoverStopTimeout,
			Reason:  fmt.Sprintf("running as a primary on timeline %d, expected %d", s.Timeline, allocated),
		}}
	}
	if !directSwitchover(&l) {
		steps := detachAndPromise(v, Step{Action: RecordPromise, Epoch: l.Epoch, Reason: "elected as primary"})
		if steps != nil || v.Local.Promise < l.Epoch {
			return steps
		}
	}
	if leftParentTimeline(&l, s.Timeline) {
		return nil // promoting would make the foreign timeline look legitimate
	}
	return []Step{{
		Action:   Promote,
		Epoch:    l.Epoch,
		Timeline: allocated,
		Reason:   "elected as primary for epoch " + fmt.Sprint(l.Epoch),
	}}
}

// actPrimary keeps the primary running and synchronous_standby_names in line with the sync rule. It opens the
// primary only after the rule has been confirmed for the current postmaster.
func actPrimary(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	rule := l.EffectiveRule()
	switch {
	case s.State == Down:
		if s.Crashed && !restartsInPlace(&v) && !v.passedComparison() && s.DownFor < CrashRestartDelay && l.Rule.Acks > 0 {
			return nil // a failover is faster than crash recovery
		}
		if readOnlyFallback(&v) {
			return []Step{{
				Action:   Start,
				Standby:  true,
				ReadOnly: true,
				Reason:   "primary's disk is full; serving reads only",
			}}
		}
		if v.awaitsComparison() {
			return nil
		}
		return []Step{{Action: Start, Reason: "primary is down; will open once its standbys have caught up"}}
	case leaseExpiring(v) && s.Open: // even if PostgreSQL is unresponsive
		return []Step{{Action: Stop, Timeout: FailoverStopTimeout, Reason: "lease expired"}}
	case s.State == Running && !s.Primary && readOnlyFallback(&v):
		return nil
	case s.State == Running && !s.Primary: // it was resumed on a report that predates its demotion
		return []Step{{
			Action:  Stop,
			Timeout: FailoverStopTimeout,
			Reason:  "instance should be the primary but is running as a standby",
		}}
	case s.State != Running:
		return nil
	case isolated(v):
		return selfFence
	}
	steps := reconcileSlots(v)
	proven := s.Confirmed != nil && s.Confirmed.Epoch == l.Epoch && s.Confirmed.Version == rule.Version
	switch {
	case !proven && l.Serving && mayServe(v) && canOpenWithFirstRule(v):
		steps = append(steps, Step{
			Action: Open,
			Epoch:  l.Epoch,
			Rule:   &rule,
			Reason: fmt.Sprintf("new primary with initial sync rule %d", rule.Version),
		})
	case !proven:
		joint := JointRule(ElectionRule(&l), rule)
		steps = append(steps, Step{
			Action: Confirm,
			Epoch:  l.Epoch,
			Rule:   &rule,
			Joint:  &joint,
			Reason: fmt.Sprintf("sync rule %d of epoch %d", rule.Version, l.Epoch),
		})
	case l.Serving && !s.Open && mayServe(v):
		steps = append(steps, Step{
			Action:      Open,
			Epoch:       l.Epoch,
			VerifyEpoch: rule.Acks == 0,
			Reason:      "sync rule confirmed",
		})
	}
	return steps
}

// restartsInPlace reports whether a crash of the primary is no reason for a failover, because its clients would exhaust
// the memory of the next one too. It is still replaced if the restart fails or hangs.
func restartsInPlace(v *InstanceView) bool {
	return v.Postgres.OutOfMemory && v.Leadership.Phase == model.Steady && v.Leadership.Primary == v.Self.Incarnation
}

// canOpenWithFirstRule reports whether a new primary may apply its sync rule and open in one step, without
// Confirm. Its standbys were verified when the phase became steady, and no commit could be acknowledged since
// the promotion, so no session or WAL sender can still be using a weaker rule.
func canOpenWithFirstRule(v InstanceView) bool {
	l, s, written := v.Leadership, v.Postgres, v.Local.Rule
	return s.UpSincePromotion && s.Promoted != nil && s.Promoted.Epoch == l.Epoch && !s.Open &&
		(written == nil || written.Epoch < l.Epoch) &&
		l.NextRule == nil && l.Rule.Acks > 0 && len(l.Rule.Lost) == 0
}

// actStandby makes the instance follow the primary of this epoch, after comparing their timeline histories.
func actStandby(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	name := v.Self.Incarnation.MemberName(l.Epoch)
	switch {
	case s.WALWait > 0 && v.Local.RewindEpoch == 0 && !s.Delayed &&
		(s.Upstream != name || s.WALWait > WALWaitTimeout && s.Receiver == ""):
		return []Step{{Action: Detach, Epoch: l.Epoch, Reason: "upstream is not sending the required WAL"}}
	case s.State == Starting:
		return nil
	case s.Primary && s.State == Running:
		return []Step{{Action: Stop, Timeout: FailoverStopTimeout, Reason: "another instance is the primary"}}
	case v.Local.RewindEpoch != 0:
		return finishRewind(v)
	case s.State == Down && s.Delayed && alreadyFollowed(v):
		return []Step{{
			Action:   Start,
			Standby:  true,
			Upstream: true,
			ReadOnly: true, // no Follow will open it
			Epoch:    l.Epoch,
			Reason:   "delayed standby resumes following the same primary",
		}}
	case s.State == Down && shouldDelayStart(v):
		return nil
	case s.State == Down:
		return []Step{{Action: Start, Standby: true, Reason: "standby is down"}}
	case s.Upstream != name && (s.Receiver != "" || s.Upstream != ""): // it may have missed the election
		return []Step{{Action: Detach, Epoch: l.Epoch, Reason: "a new epoch has started"}}
	case missingWAL(&v) != nil && s.Upstream != "": // a reverted store has used its epoch again
		return []Step{{Action: Detach, Epoch: l.Epoch, Reason: "instance has commits that the primary lacks"}}
	case missingWAL(&v) != nil:
		return nil
	case v.Source == nil || v.Source.Epoch != l.Epoch || v.Source.Incarnation != l.Primary:
		return nil
	case s.Upstream == name && s.UpstreamAddress == v.Source.StreamAddress():
		own := max(s.Timeline, s.Position.Timeline)
		r, _ := l.Record(own)
		if v.Local.PendingEpoch != 0 && v.Local.PendingEpoch == r.Epoch && l.Phase == model.Steady {
			return []Step{{
				Action:   Follow,
				Epoch:    l.Epoch,
				Timeline: own,
				Reason:   "upstream was promoted to timeline " + fmt.Sprint(own),
			}}
		}
		// If the upstream has since been rewound, the standby would request that timeline forever.
		if s.ReplayDone && s.Receiver == "" && !v.Local.AcceptsTimeline(&l, own) {
			return []Step{{
				Action: Detach,
				Epoch:  l.Epoch,
				Reason: fmt.Sprintf("upstream was promoted to timeline %d outside pgctl", own),
			}}
		}
		if hasCaughtUp(&v) {
			return []Step{{Action: RecordCurrent, Reason: "standby has caught up since its host restarted"}}
		}
		return reconcileSlots(v)
	case s.Upstream == name:
		return []Step{{Action: Detach, Epoch: l.Epoch, Reason: "upstream address changed"}}
	case !s.ReplayDone:
		return nil
	}
	return followOrRewind(v)
}

// followOrRewind attaches a detached standby to v.Source, or rewinds it if it has diverged.
func followOrRewind(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	ahead := l.Phase == model.Promoting && len(l.History) > 0 &&
		v.Source.Timeline != l.History[len(l.History)-1].Timeline
	switch divergence, reason := CheckDivergence(&l, v.Local, s, *v.Source); divergence {
	case NotDiverged:
		return []Step{{
			Action:          Follow,
			Epoch:           l.Epoch,
			Timeline:        v.Source.Timeline,
			BeforePromotion: ahead,
			Reason:          reason,
		}}
	case Diverged:
		if v.Source.CheckpointTimeline != v.Source.Timeline || reasonNotToRewind(&v) != "" || outranksCandidate(&v) {
			return nil
		}
		return []Step{{Action: Rewind, Epoch: l.Epoch, Timeline: v.Source.Timeline, Reason: reason}}
	}
	return nil
}

// shouldDelayStart reports whether a primary that crashed or stopped for a switchover should stay down
// briefly. If the election does not need it, starting would only slow down members that share its machine or
// disk.
func shouldDelayStart(v InstanceView) bool {
	l, s, rule := v.Leadership, v.Postgres, v.Leadership.Rule
	election := l.Phase == model.Recruiting || l.Phase == model.Promoting
	enough := !election || rule.Acks > 0 && len(rule.Standbys) > rule.Acks && len(rule.Lost) == 0
	crashed := s.Crashed &&
		(election && rule.Primary == v.Self.Incarnation ||
			!election && !l.EffectiveRule().HasStandby(v.Self.Incarnation))
	return (crashed || s.SwitchoverEpoch == l.Epoch) && s.DownFor < ElectionGracePeriod && enough
}

// alreadyFollowed reports whether the instance has compared histories with this primary and followed it, so
// that all WAL received since is the primary's.
func alreadyFollowed(v InstanceView) bool {
	return v.Source != nil && v.Source.Epoch == v.Leadership.Epoch && v.Source.Incarnation == v.Leadership.Primary &&
		v.Leadership.Phase == model.Steady &&
		v.Local.MaxTimeline == v.Source.Timeline && v.Postgres.Timeline <= v.Local.MaxTimeline &&
		v.Local.Promise >= v.Leadership.Epoch
}

// finishRewind continues a rewind within the epoch in which it began. A rewound instance needs the source's
// WAL to become consistent, so it must stream before it can be queried. If the source is deposed first, the
// incarnation is lost (see UnfinishedRewind).
func finishRewind(v InstanceView) []Step {
	l, s := v.Leadership, v.Postgres
	if v.Source == nil || v.Source.Epoch != l.Epoch || v.Source.Incarnation != l.Primary ||
		v.Local.RewindEpoch != l.Epoch {
		return nil
	}
	switch {
	case !v.Local.Rewound:
		return []Step{{
			Action:   Rewind,
			Epoch:    l.Epoch,
			Timeline: v.Source.Timeline,
			Reason:   "previous rewind was interrupted",
		}}
	case s.State == Down:
		return []Step{{Action: Start, Standby: true, Upstream: true, Epoch: l.Epoch, Reason: "rewind completed"}}
	case s.State == Running:
		if divergence, reason := compareHistories(s, *v.Source); divergence == Diverged { // promoted outside pgctl
			return []Step{{Action: Rewind, Epoch: l.Epoch, Timeline: v.Source.Timeline, Reason: reason}}
		}
		return []Step{{
			Action:   Follow,
			Epoch:    l.Epoch,
			Timeline: v.Source.Timeline,
			Reason:   "reached a consistent state after rewind",
		}}
	}
	return nil
}

// UnfinishedRewind returns a reason if the incarnation is lost because the source of its rewind was deposed
// before the rewind finished, and "" otherwise.
func UnfinishedRewind(l model.Leadership, local Local) string {
	over := l.Phase == model.Steady || l.Phase == model.Promoting || l.Phase == model.Recruiting && !local.Rewound
	if local.RewindEpoch != 0 && local.RewindEpoch < l.Epoch && over {
		return "rewind did not finish before the primary changed"
	}
	return ""
}

// reconcileSlots keeps one replication slot for every other member, on standbys too, so that the slots exist
// before a failover needs them.
func reconcileSlots(v InstanceView) []Step {
	var slots []string
	for _, m := range v.Members {
		if m.Incarnation != v.Self.Incarnation && m.Incarnation != "" &&
			(m.Desired != model.DesiredRemoved || referenced(v.Leadership, m.Incarnation)) {
			slots = append(slots, m.Incarnation.Slot())
		}
	}
	slices.Sort(slots)
	if slices.Equal(slots, v.Postgres.Slots) || v.Postgres.NeedsWAL {
		return nil
	}
	return []Step{{
		Action: ReconcileSlots,
		Slots:  slots,
		Reason: "replication slots do not match the cluster's members",
	}}
}
