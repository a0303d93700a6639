package ha

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node/model"
)

// Act says what the agent has to do about its instance now, in order. It is level-triggered: an agent
// that restarts, or missed ten changes, does the same as one that saw them all.
func Act(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	isPrimary := l.Primary == v.Self.Incarnation
	if s.Busy != "" {
		return nil
	}
	v.Local = v.Disowned()
	if steps := guardSteps(v); steps != nil {
		return steps
	}
	switch {
	case v.Self.Desired == model.DesiredStopped, v.Self.Desired == model.DesiredRemoved && !referenced(l, v.Self.Incarnation):
		return stopIfRunning(v, StopPlanned, "it is not wanted to run")
	case s.Trouble != "":
		return nil
	case s.Directory == NoDirectory:
		return createDataDirectory(v)
	case s.Starved > 0 && s.Upstream == Unsure && !v.Local.halfRewound():
		return []Step{{Do: Detach, Epoch: l.Epoch, Why: "it takes no sessions, and log may come to it"}}
	case s.Starved > 0 && s.Upstream == "" && !v.Local.halfRewound():
		return []Step{{Do: ReadLog, Why: "it takes no sessions before it has more log"}}
	case l.Phase == model.Unknown: // it may be older than what was pledged, or led
		return actUnknown(v)
	case v.Local.Promise > l.Epoch && !planted.PromiseFollowsOlder.On() || v.Local.Rule != nil && v.Local.Rule.Epoch > l.Epoch:
		return nil // the store's copy here is older than what was pledged, or led
	}
	if v.Self.Restart > v.Local.Restarted && l.Phase == model.Steady && s.State == Running && v.Local.Rewinding == 0 {
		return []Step{{Do: Restart, Budget: StopPlanned, Why: "a restart was ordered"}}
	}
	if s.Stray { // its commits may wait for nobody, or it may let clients in before it should
		return stopIfRunning(v, StopFailover, "somebody else started its Postgres")
	}
	if s.Overridden > FenceAfter { // to close it takes the same files that could not be put right
		return stopIfRunning(v, StopFailover, "somebody has changed what its commits wait for, and that could not be put right")
	}
	if leaseExpiredInElection(v) {
		return []Step{{Do: Stop, Budget: StopFailover, Why: "its lease is over"}}
	}
	switch l.Phase {
	case model.Bootstrapping:
		if isPrimary && s.State == Down {
			return []Step{{Do: Start, Why: "the cluster's first start"}}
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

// leaseExpiredInElection says whether the old leader of a lease cluster has to stop during an election: nothing but its
// lease keeps it from acknowledging, so the next one may begin without it from then on.
func leaseExpiredInElection(v InstanceView) bool {
	l, s := v.Leadership, v.Server
	election := l.Phase == model.Recruiting || l.Phase == model.Promoting
	return election && leaseExpiring(v) && l.Rule.Primary == v.Self.Incarnation && l.Primary != v.Self.Incarnation &&
		s.Open && (s.Primary || s.State == Starting)
}

// isolated says whether an open leader has lost both its members and the servers: it would not learn that another
// one leads, and its clients would wait for ever, or read what gets older and older.
func isolated(v InstanceView) bool {
	s := &v.Server
	unacked := s.Waiting > FenceAfter || v.Leadership.EffectiveRule().Acks > 0 && v.Unacked > FenceAfter
	return s.State == Running && s.Primary && s.Open && unacked && v.StoreAge > FenceAfter
}

var selfFence = []Step{{Do: Close, Why: "nobody acknowledges its commits and no server of the store is heard"}}

// missingDataReason says why a life whose directory is not there may not be made anew, or "": whoever may have
// acknowledged commits under it is missed, not replaced in silence.
func missingDataReason(l model.Leadership, incarnation model.Incarnation) string {
	if l.Phase != model.Bootstrapping && referenced(l, incarnation) && !planted.IncarnationKept.On() {
		return "its data directory is gone"
	}
	return ""
}

// referenced says whether a life leads, or is in a rule that may be in force: also as a lost one, until its
// instance has a new life.
func referenced(l model.Leadership, incarnation model.Incarnation) bool {
	joint := Joint(Binding(&l), l.EffectiveRule())
	return l.Primary == incarnation || l.Rule.Primary == incarnation || joint.HasStandby(incarnation) || slices.Contains(joint.Lost, incarnation)
}

func createDataDirectory(v InstanceView) []Step {
	l := v.Leadership
	switch {
	case missingDataReason(l, v.Self.Incarnation) != "":
		return nil
	case l.Phase == model.Bootstrapping && l.Primary == v.Self.Incarnation:
		return []Step{{Do: Initialize, Why: "it is to hold the cluster's first data directory"}}
	case (l.Phase == model.Steady || l.Phase == model.Promoting) && v.Source != nil && v.Source.Incarnation == l.Primary && v.Source.Epoch == l.Epoch:
		return []Step{{Do: CopyData, Epoch: l.Epoch, Why: "it has no data yet"}}
	}
	return nil
}

func stopIfRunning(v InstanceView, timeout time.Duration, reason string) []Step {
	if v.Server.State == Down || v.Server.Directory == NoDirectory {
		return nil
	}
	return []Step{{Do: Stop, Budget: timeout, Why: reason}}
}

// actRecruiting pledges: it makes sure that nothing can be acknowledged to an older leader, and only
// then says where its log ends.
func actRecruiting(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	running := s.State == Running || s.State == Starting
	_, chosen := l.Chosen()
	if directSwitchover(&l) {
		return actSwitchover(v)
	}
	if p := l.Switchover; p != nil && p.From == v.Self.Incarnation && running && s.Primary {
		return []Step{{Do: Stop, Budget: StopPlanned, Epoch: l.Epoch, Why: "a switchover was ordered"}}
	}
	switch {
	case l.Rule.Primary == v.Self.Incarnation && s.Primary && s.State == Running && promotedExternally(&l, v.Self.Incarnation, s.Timeline):
		return []Step{{Do: Stop, Budget: StopFailover, Why: "somebody promoted it by hand"}}
	case l.Rule.Primary == v.Self.Incarnation && s.Primary && running && !chosen:
		return nil // a healthy old leader resumes; it cannot acknowledge without its standbys
	case s.Primary && running:
		return []Step{{Do: Stop, Budget: StopFailover, Why: "another leader was chosen since"}}
	}
	if steps, busy := actCatchUp(v); busy {
		return steps
	}
	return detachAndPromise(v, Step{Do: PromiseTo, Epoch: l.Epoch, Why: "a recruitment began"})
}

// detachAndPromise brings a standby to the state in which it streams from nobody, then pledges.
func detachAndPromise(v InstanceView, promise Step) []Step {
	s := v.Server
	switch {
	case v.Local.halfRewound() && !planted.RecruitHalfRewound.On():
		return nil // one that is rewound is no recruit until it is consistent: only then it takes sessions, or its log is read
	case s.State == Down && planted.DeposedStaysDown.On() && v.Leadership.Rule.Primary == v.Self.Incarnation:
		return nil
	case s.State == Down && shouldDelayStart(v):
		return nil
	case s.State == Down:
		return []Step{{Do: Start, Standby: true, Why: "it is to be recruited"}}
	case s.Starved > 0 && s.Upstream != "": // from whom it waits for log in vain
		return []Step{{Do: Detach, Epoch: promise.Epoch, Why: promise.Why}}
	case s.State != Running:
		return nil
	case s.Receiver != "" && !planted.PromiseWithReceiver.On() || s.Upstream != "":
		return []Step{{Do: Detach, Epoch: promise.Epoch, Why: promise.Why}}
	case v.Local.Promise < promise.Epoch && s.Position.Known() && (s.AtEnd || !planted.PromiseWaitsForReplay.On()):
		return []Step{promise}
	}
	return nil
}

// actPromoting promotes, closed, once nothing else can reach the own log any more.
func actPromoting(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	if len(l.History) == 0 {
		return nil // no number was given out
	}
	record := l.History[len(l.History)-1]
	allocated := record.Timeline
	switch {
	case s.State == Down:
		promoted := s.Promoted != nil && s.Promoted.Epoch == l.Epoch // the control file shows that only after a checkpoint
		return []Step{{Do: Start, Standby: s.Signal || s.Timeline != allocated && !promoted, Why: "it is to be promoted"}}
	case s.State != Running:
		return nil
	case s.Primary && s.Promoted != nil && s.Promoted.Epoch == l.Epoch && planted.OpensBeforeSteady.On():
		return actPrimary(v)
	case s.Primary && s.Timeline == allocated && s.Promoted != nil && s.Promoted.Epoch == l.Epoch:
		return reconcileSlots(v)
	case s.Primary && s.Timeline == allocated: // promoted, but a crash came before it was noted
		return []Step{{Do: Promote, Epoch: l.Epoch, Timeline: allocated, Why: "its promotion is noted"}}
	case s.Primary:
		return []Step{{Do: Stop, Budget: StopFailover, Why: fmt.Sprintf("it is a primary on timeline %d, not %d", s.Timeline, allocated)}}
	}
	if !directSwitchover(&l) {
		if steps := detachAndPromise(v, Step{Do: PromiseTo, Epoch: l.Epoch, Why: "it was chosen"}); steps != nil || v.Local.Promise < l.Epoch {
			return steps
		}
	}
	if leftParentTimeline(&l, s.Timeline) {
		return nil // nobody could tell that timeline from one that was given
	}
	return []Step{{Do: Promote, Epoch: l.Epoch, Timeline: allocated, Why: "it was chosen to lead epoch " + fmt.Sprint(l.Epoch)}}
}

// actPrimary keeps a steady leader running, its names those of the rule, and opens it only when the
// rule has been proven by this very postmaster.
func actPrimary(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	rule := l.EffectiveRule()
	if planted.ShrunkBeforeStore.On() && s.Waiting > StandbyTimeout {
		rule = model.SyncRule{Primary: rule.Primary, Version: rule.Version + 1}
	}
	switch {
	case s.State == Down:
		if s.Crashed && s.DownFor < CrashRestartDelay && l.Rule.Acks > 0 {
			return nil // a standby takes over sooner than this recovers
		}
		if readOnlyFallback(&v) {
			return []Step{{Do: Start, Standby: true, Reads: true, Why: "it leads without room, and can only be read"}}
		}
		return []Step{{Do: Start, Why: "it leads; it opens when its members have its last record"}}
	case leaseExpiring(v) && s.Open: // also when it does not answer
		return []Step{{Do: Stop, Budget: StopFailover, Why: "its lease is over"}}
	case s.State == Running && !s.Primary && readOnlyFallback(&v):
		return nil
	case s.State == Running && !s.Primary: // what made it lead was heard before it became a standby
		return []Step{{Do: Stop, Budget: StopFailover, Why: "it leads, and runs as a standby"}}
	case s.State != Running:
		return nil
	case isolated(v):
		return selfFence
	}
	steps := reconcileSlots(v)
	proven := s.Confirmed != nil && s.Confirmed.Epoch == l.Epoch && s.Confirmed.Version == rule.Version
	switch {
	case !proven && l.Serving && mayServe(v) && canOpenWithFirstRule(v):
		steps = append(steps, Step{Do: Open, Epoch: l.Epoch, Rule: &rule, Why: fmt.Sprintf("it leads; rule %d is its first", rule.Version)})
	case !proven:
		joint := Joint(Binding(&l), rule)
		steps = append(steps, Step{Do: Confirm, Epoch: l.Epoch, Rule: &rule, Joint: &joint, Why: fmt.Sprintf("rule %d of epoch %d", rule.Version, l.Epoch)})
	case l.Serving && !s.Open && mayServe(v):
		steps = append(steps, Step{Do: Open, Epoch: l.Epoch, Asks: rule.Acks == 0 && !planted.CrashedOpensAlone.On(), Why: "it leads and its rule is proven"})
	}
	return steps
}

// canOpenWithFirstRule says whether a new leader may let clients in together with the names of its rule. Its members proved
// themselves when it became steady, and until now nobody could acknowledge anything there: whoever comes with these
// names waits for them, and whoever acknowledges goes by them.
func canOpenWithFirstRule(v InstanceView) bool {
	l, s, written := v.Leadership, v.Server, v.Local.Rule
	return s.Unbroken && s.Promoted != nil && s.Promoted.Epoch == l.Epoch && !s.Open && (written == nil || written.Epoch < l.Epoch) &&
		l.NextRule == nil && l.Rule.Acks > 0 && len(l.Rule.Lost) == 0
}

// actStandby follows the leader of this epoch, after comparing histories with it.
func actStandby(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	name := v.Self.Incarnation.MemberName(l.Epoch)
	switch {
	case s.Starved > 0 && v.Local.Rewinding == 0 && !s.Delayed && (s.Upstream != name || s.Starved > WALWaitTimeout && s.Receiver == ""):
		return []Step{{Do: Detach, Epoch: l.Epoch, Why: "nobody sends the log that it waits for"}}
	case s.State == Starting:
		return nil
	case s.Primary && s.State == Running:
		return []Step{{Do: Stop, Budget: StopFailover, Why: "another instance leads"}}
	case v.Local.Rewinding != 0:
		return finishRewind(v)
	case s.State == Down && s.Delayed && alreadyFollowed(v):
		return []Step{{Do: Start, Standby: true, Upstream: true, Epoch: l.Epoch, Why: "it followed this leader, and its end is not known before its delay is over"}}
	case s.State == Down && shouldDelayStart(v):
		return nil
	case s.State == Down:
		return []Step{{Do: Start, Standby: true, Why: "it is to follow"}}
	case s.Upstream != name && (s.Receiver != "" || s.Upstream != ""): // also one that was away while others pledged
		return []Step{{Do: Detach, Epoch: l.Epoch, Why: "another leader is to be followed"}}
	case v.Source == nil || v.Source.Epoch != l.Epoch || v.Source.Incarnation != l.Primary:
		return nil
	case s.Upstream == name && s.Address == v.Source.From():
		own := max(s.Timeline, s.Position.Timeline)
		if r, _ := l.Record(own); v.Local.Ahead != 0 && v.Local.Ahead == r.Epoch && l.Phase == model.Steady {
			return []Step{{Do: Follow, Epoch: l.Epoch, Timeline: own, Why: "its leader was promoted to timeline " + fmt.Sprint(own)}}
		}
		if s.AtEnd && s.Receiver == "" && !v.Local.Ordered(&l, own) { // who was rewound since has no more of that, and it would ask for ever
			return []Step{{Do: Detach, Epoch: l.Epoch, Why: fmt.Sprintf("whom it streams from was promoted to timeline %d by hand", own)}}
		}
		return reconcileSlots(v)
	case s.Upstream == name:
		return []Step{{Do: Detach, Epoch: l.Epoch, Why: "its leader is to be followed elsewhere"}}
	case !s.AtEnd:
		return nil
	case planted.HistoriesOfNobody.On(), planted.HistoriesOfFormerLeaders.On() && v.Local.Rule == nil:
		return []Step{{Do: Follow, Epoch: l.Epoch, Timeline: v.Source.Timeline}}
	}
	ahead := l.Phase == model.Promoting && len(l.History) > 0 && v.Source.Timeline != l.History[len(l.History)-1].Timeline
	switch divergence, reason := Fitting(&l, v.Local, s, *v.Source); divergence {
	case Fits:
		return []Step{{Do: Follow, Epoch: l.Epoch, Timeline: v.Source.Timeline, Ahead: ahead, Why: reason}}
	case Diverged:
		if v.Source.Checkpoint != v.Source.Timeline || dataLossAccepted(&l, s.Timeline) {
			return nil
		}
		return []Step{{Do: Rewind, Epoch: l.Epoch, Timeline: v.Source.Timeline, Why: reason}}
	}
	return nil
}

// shouldDelayStart says whether a leader that stopped for a switchover, or crashed, leaves a moment to the others, if they are
// enough: its start would make them slower where they share a machine or a disk.
func shouldDelayStart(v InstanceView) bool {
	l, s, rule := v.Leadership, v.Server, v.Leadership.Rule
	election := l.Phase == model.Recruiting || l.Phase == model.Promoting
	enough := !election || rule.Acks > 0 && len(rule.Standbys) > rule.Acks && len(rule.Lost) == 0
	crashed := s.Crashed && (election && rule.Primary == v.Self.Incarnation || !election && !l.EffectiveRule().HasStandby(v.Self.Incarnation))
	return (crashed || s.Handed == l.Epoch) && s.DownFor < ElectionGracePeriod && enough
}

// alreadyFollowed says whether an instance has compared histories with this leader before, and followed it: whatever
// it received since is the leader's.
func alreadyFollowed(v InstanceView) bool {
	return v.Source != nil && v.Source.Epoch == v.Leadership.Epoch && v.Source.Incarnation == v.Leadership.Primary && v.Leadership.Phase == model.Steady &&
		v.Local.Mark == v.Source.Timeline && v.Server.Timeline <= v.Local.Mark && v.Local.Promise >= v.Leadership.Epoch
}

// finishRewind finishes a rewind in the epoch in which it was begun. A rewound server becomes consistent
// only with its source's log, so it streams before it can be asked anything, and is no recruit until
// then. When the source was deposed meanwhile the directory is lost (see Unfinished).
func finishRewind(v InstanceView) []Step {
	l, s := v.Leadership, v.Server
	if v.Source == nil || v.Source.Epoch != l.Epoch || v.Source.Incarnation != l.Primary || v.Local.Rewinding != l.Epoch {
		return nil
	}
	switch {
	case !v.Local.Rewound:
		return []Step{{Do: Rewind, Epoch: l.Epoch, Timeline: v.Source.Timeline, Why: "a rewind was interrupted"}}
	case s.State == Down:
		return []Step{{Do: Start, Standby: true, Upstream: true, Epoch: l.Epoch, Why: "it was rewound"}}
	case s.State == Running:
		if divergence, reason := compareHistories(s, *v.Source); divergence == Diverged { // somebody promoted it by hand since
			return []Step{{Do: Rewind, Epoch: l.Epoch, Timeline: v.Source.Timeline, Why: reason}}
		}
		return []Step{{Do: Follow, Epoch: l.Epoch, Timeline: v.Source.Timeline, Why: "it was rewound and is consistent"}}
	}
	return nil
}

// UnfinishedRewind says why a life is lost whose rewind did not end before its source was deposed, or "".
func UnfinishedRewind(l model.Leadership, local Local) string {
	over := l.Phase == model.Steady || l.Phase == model.Promoting || l.Phase == model.Recruiting && !local.Rewound
	if local.Rewinding != 0 && local.Rewinding < l.Epoch && over && !planted.RecruitHalfRewound.On() {
		return "its rewind was not finished before the leader was replaced"
	}
	return ""
}

// reconcileSlots gives every other member its slot before it is needed, and drops those of lives that
// exist no more.
func reconcileSlots(v InstanceView) []Step {
	var slots []string
	for _, m := range v.Members {
		if m.Incarnation != v.Self.Incarnation && m.Incarnation != "" && (m.Desired != model.DesiredRemoved || referenced(v.Leadership, m.Incarnation)) {
			slots = append(slots, m.Incarnation.Slot())
		}
	}
	slices.Sort(slots)
	if slices.Equal(slots, v.Server.Slots) || v.Server.Unasked {
		return nil
	}
	return []Step{{Do: MakeSlots, Slots: slots, Why: "every member has a slot on every other"}}
}
