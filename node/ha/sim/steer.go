//go:build mutations

package sim

import (
	"time"

	"github.com/pgctl/pgctl/internal/planted"
)

// MutationOptions returns the options for seed, biased towards the conditions that expose a mutation.
func MutationOptions(bug planted.Bug, seed uint64) Options {
	if trigger, ok := benignTriggers[bug]; ok {
		o := drawBase(seed * 12)
		o.Faults = []Fault{trigger}
		return o
	}
	o := drawBase(seed + (seed-1)/11) // skip the benign seeds
	s := steering[bug]
	o.Permanent, o.Lease, o.NoFailover = s.permanent, s.lease, 0
	for _, f := range s.faults {
		for range 1 + len(o.Faults)/(4*len(s.faults)) {
			o.Faults = append(o.Faults, f)
		}
	}
	if seed%4 > 0 {
		s.apply(&o, seed)
	}
	o.normalize()
	return o
}

// benignTriggers maps each mutation that violates I4 to the fault that exposes it.
var benignTriggers = map[planted.Bug]Fault{
	planted.IdleIsSilent:      DaemonHang,
	planted.OwnPauseIsSilence: FreezeAll,
	planted.SilenceUnasked:    PartitionedElection,
}

// bias describes the walks that expose a mutation. faults, permanent and lease apply to every walk, the other
// fields to three in four.
type bias struct {
	faults     []Fault
	instances  int
	acks       int
	strict     bool
	busy       bool // many commits
	lazy       int
	replay     int
	rewind     time.Duration
	permanent  PermanentFault
	noFailover bool
	rapid      bool // little time between faults
	lease      bool
	fenced     bool // enable read fencing
	only       bool // no other faults
}

func (s bias) apply(o *Options, seed uint64) {
	if s.instances > 0 {
		o.Instances, o.Acks = s.instances, s.instances/2
	}
	if s.acks > 0 {
		o.Acks = s.acks
	}
	if s.busy {
		o.WriteInterval = 15 * time.Millisecond
	}
	if s.lazy > 0 {
		o.SlowReloadOdds = s.lazy
	}
	if s.replay > 0 {
		o.ReplayBatch = s.replay
	}
	if s.rewind > 0 {
		o.MinRewindTime = s.rewind
	}
	if s.rapid {
		o.FaultInterval = min(o.FaultInterval, 600*time.Millisecond)
	}
	if s.only {
		o.Faults = s.faults
	}
	o.ReadFencing = o.ReadFencing || s.fenced
	if s.lease {
		o.WriteInterval = min(o.WriteInterval, 40*time.Millisecond)
	}
	if s.noFailover {
		o.NoFailover = 1 + int(seed)%o.Instances
	}
	o.Strict = o.Strict && s.permanent == NoPermanentFault || s.strict
}

var steering = map[planted.Bug]bias{
	planted.HistoriesOfFormerLeaders: {faults: []Fault{Isolate, Switchover, PostgresKill}, busy: true},
	planted.NameWithoutEpoch: {
		faults: []Fault{Isolate, Freeze, PowerLoss, Switchover}, instances: 4, busy: true,
	},
	planted.OrderByPosition: {faults: []Fault{Isolate, PowerLoss, Freeze}, instances: 3, busy: true},
	planted.OrderByTimeline: {
		faults: []Fault{PostgresKill, Switchover}, instances: 3, strict: true, permanent: NoWALSenders,
	},
	planted.JoinerByPosition: {faults: []Fault{Isolate, PowerLoss, Freeze}, instances: 3, busy: true},
	planted.IncarnationKept:  {faults: []Fault{DataRollback, PowerLoss}},
	planted.StrayOpen:        {faults: []Fault{ExternalPromotion}},
	planted.StrayRecruited:   {faults: []Fault{ExternalPromotion, PowerLoss, PostgresKill}},
	planted.MemberTwice:      {faults: []Fault{LostConnection, CutPair, PowerLoss}, instances: 4},

	planted.PromiseWithReceiver: {faults: []Fault{ReplayBlock, IsolatePair, CutPair, Isolate}, busy: true},
	planted.PromiseForgotten: {
		faults: []Fault{IsolatePair, IsolatePair, Isolate, CutPair}, instances: 4, acks: 1, busy: true, rapid: true,
	},
	planted.PromiseUndone: {
		faults: []Fault{PostgresKill, IsolatePair, CutPair, Isolate}, busy: true, rapid: true,
	},
	planted.PromiseFollowsOlder: {
		faults: []Fault{IsolatePair, IsolatePair, Isolate, CutPair}, instances: 4, acks: 1, busy: true, rapid: true,
	},
	planted.PositionTooLow: {
		faults: []Fault{DiskStall, CutPair, PowerLoss, PostgresKill}, instances: 3, busy: true, replay: 1,
		only: true, rapid: true,
	},
	planted.ChosenBeforeCaughtUp: {faults: []Fault{PowerLoss}, noFailover: true},
	planted.CatchUpUncompared:    {faults: []Fault{Isolate, PowerLoss}, instances: 3, busy: true, noFailover: true},
	planted.RecruitHalfRewound: {
		faults: []Fault{DaemonKill, PowerLoss, PostgresKill, Isolate}, busy: true, rewind: 3 * time.Second,
	},

	planted.OlderSessionsLeft:   {faults: []Fault{CommitCancel, CommitCancel, Switchover, PostgresKill}, busy: true},
	planted.AcksLoweredSilently: {faults: []Fault{PowerLoss, PostgresKill, Switchover}},
	planted.ResumedAfterChoice: {
		faults: []Fault{Isolate, DaemonHang, ShortFreeze, Freeze}, instances: 3, busy: true, only: true, rapid: true,
	},
	planted.ChosenBeforeStop: {faults: []Fault{Switchover, SlowHost}, busy: true, lazy: 4},
	planted.CrashedOpens:     {faults: []Fault{PostgresKill, Isolate, Pause, PowerLoss}, busy: true},
	planted.CrashedOpensAlone: {
		faults: []Fault{LossyFailover, LossyFailover, DaemonHang, PostgresKill, Isolate}, instances: 2,
		only: true, rapid: true,
	},

	planted.ModesInOtherOrder: {faults: []Fault{SpecChange, PowerLoss, Isolate}, busy: true, rapid: true},
	planted.ResumingClearsJoint: {
		faults: []Fault{DiskStall, CutPair, PowerLoss, ShortFreeze, Isolate}, instances: 3, busy: true,
		lazy: 2, only: true, rapid: true,
	},
	planted.NextRuleIgnored: {faults: []Fault{PowerLoss, Freeze}, busy: true},
	planted.RulesEachForItself: {
		faults: []Fault{DiskStall, CutPair, PowerLoss, Freeze}, instances: 5, busy: true, lazy: 2,
		only: true, rapid: true,
	},
	planted.NextRuleForgotten: {
		faults: []Fault{DiskStall, CutPair, PowerLoss, Freeze}, instances: 3, busy: true, lazy: 2,
		only: true, rapid: true,
	},
	planted.ConfirmedUnprobed: {
		faults: []Fault{PowerLoss, Freeze, CutPair, Isolate}, busy: true, lazy: 2, rapid: true,
	},
	planted.ConfirmedByReturned: {
		faults: []Fault{PowerLoss, Freeze, CutPair, Isolate}, busy: true, lazy: 2, rapid: true,
	},
	planted.ConfirmedBeforeLoss: {
		faults: []Fault{DataLoss, DiskLoss, PowerLoss, CutPair}, instances: 4, busy: true, lazy: 2, rapid: true,
	},
	planted.CheckpointerNotWaited: {
		faults: []Fault{PowerLoss, Freeze, CutPair}, instances: 2, busy: true, lazy: 2, rapid: true,
	},
	planted.OlderVersionApplied: {faults: []Fault{DaemonKill, PowerLoss, CutPair}, busy: true, rapid: true},

	planted.GrantedByDeposed:       {faults: []Fault{Isolate, DaemonHang}, lease: true, only: true, rapid: true},
	planted.GrantedWhileRecruiting: {faults: []Fault{CutOneWay, SlowHost, DaemonHang}, lease: true},
	planted.VouchForgotten: {
		faults: []Fault{CutPair, Isolate, DaemonKill, RaftElection}, instances: 2, lease: true, only: true, rapid: true,
	},
	planted.StrangerPromoted: {faults: []Fault{DiskLoss, DataLoss, Split, Isolate}, lease: true},
	planted.LeaseFromReceipt: {faults: []Fault{SlowHost, CutOneWay, DaemonHang}, lease: true},
	planted.LeaseWithoutMargin: {
		faults: []Fault{Isolate, DaemonHang}, instances: 3, lease: true, only: true, rapid: true,
	},
	planted.PromisedBeforeStop: {
		faults: []Fault{DiskStall, Failover, Failover, Failover, Failover, Failover}, instances: 3,
		fenced: true, only: true, rapid: true,
	},

	planted.NextRuleBlocks:         {faults: []Fault{PowerLoss, LostConnection}, permanent: PermanentPowerLoss},
	planted.DeposedStaysDown:       {faults: []Fault{PowerLoss, PostgresKill}, permanent: PermanentPowerLoss},
	planted.FailedPromotionRepeats: {faults: []Fault{PostgresKill}, instances: 3, permanent: StuckPromotion},
	planted.ClosedLeaderVetoes: {
		faults: []Fault{Isolate, PostgresKill}, instances: 3, permanent: PermanentDaemonLoss,
	},
	planted.PromiseWaitsForReplay: {faults: []Fault{ReplayBlock}, permanent: BusyReplay},
	planted.HungLeaderVetoed:      {faults: []Fault{DiskStall}, permanent: PermanentDiskStall},
	planted.RewindingIsDeposed: {
		faults: []Fault{Isolate, Freeze}, instances: 2, busy: true, rewind: 15 * time.Second,
	},
}
