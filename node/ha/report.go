package ha

import (
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// Observation is the result of polling an instance: the status that [Act] needs, and further details for
// [NewReport].
type Observation struct {
	PostgresStatus
	Local Local
	// Unsynced is true if state files written by a previous daemon may not be durable yet. Until they are,
	// promises, promotions and confirmations are not reported.
	Unsynced bool
	// SyncStandbys is the primary's synchronous_standby_names, parsed into Standbys and Acks.
	SyncStandbys model.SyncRule
	// Stopped becomes Report.StoppedAt.
	Stopped *Shutdown
	// RewoundEnd is where the WAL of a rewound instance ends while it is not yet consistent, or zero.
	RewoundEnd model.LSN
	// CanRestore is true if a standby may find WAL in the archive that the primary has removed.
	CanRestore bool
	// LockedOut is true if SQL has disabled the roles that the agent logs in with.
	LockedOut bool
	// HasJob is true if an initdb, base backup or rewind is running or has a result to collect. It may have been
	// started by a previous daemon.
	HasJob bool
	// Idle is true if PostgreSQL has for some time had no WAL to write or replay and has not been reloaded.
	Idle bool
	// Unchanged is true if there has for some time been no evidence of a change to settings, roles, databases or
	// replication, however much WAL was written. Idle implies it.
	Unchanged bool
	// SenderStarting is true if any WAL sender is not streaming. It could yet take a member's name.
	SenderStarting bool
	// Reused is true if PostgreSQL was not queried. The replies of standbys in Senders are then out of date.
	Reused bool

	// These fields are documented in Source.
	CheckpointTimeline model.Timeline
	OldestWAL          model.LSN

	// These fields are documented in Report.
	Unresponsive    bool
	Frozen          bool
	Readiness       model.Readiness
	DiskLevel       disk.Level
	ArchiveBacklog  bool
	Archive         model.ArchivedWAL
	End             model.Position
	Parent          model.TimelineSwitch
	PrimaryEnd      model.LSN
	Senders         []WALSender
	Failure         string
	Detail          string
	Progress        uint64
	Version         string
	PendingRestart  []string
	RestartInPlace  bool
	AppliedRevision uint64
	SpecRejected    bool
	Settings        Settings
	LogicalSlots    model.SlotReports
	ReplayPaused    bool
	Collations      model.CollationReport
	Details         model.InstanceDetails
}

// HasStartedSince reports whether PostgreSQL answers for the first time since it was started. That stands in for the
// health checks that were not due meanwhile, whose absence would cause probes.
func (o *Observation) HasStartedSince(previous *Observation) bool {
	return o.State == Running && (previous.State == Down || previous.State == Starting && !previous.Unresponsive)
}

// Activity is what an agent knows from running steps, as opposed to observing the instance.
type Activity struct {
	Step            *Step  // the step in progress, or nil
	Queued          string // why the next step is waiting in the host's job queue, if it is
	LastError       string // error of the last step, if it failed
	IncarnationLost string // set if a step found that the instance must be reinitialized
	Restarted       uint64 // previous value of Report.Restarted
}

// JobName returns the name under which status shows an action that goes through the host's job queue, or "" for
// any other action.
func (a Action) JobName() string { return jobNames[a] }

var jobNames = map[Action]string{Initialize: "initdb", Clone: "base backup", Rewind: "rewind"}

// NewReport builds the report of an instance. Fields that depend on the time of sending, such as
// HealthCheckAge and FailsafeAge, are left to the caller.
func NewReport(v InstanceView, obs Observation, activity Activity) Report {
	l := v.Leadership
	r := observedReport(&obs)
	r.Instance, r.Incarnation, r.Epoch, r.StoreAge = v.Self.Name, v.Self.Incarnation, l.Epoch, v.StoreAge
	r.IncarnationLost = IncarnationLost(v, obs, activity.IncarnationLost)
	r.Leased = v.LeaseRemaining > LeaseStopMargin
	unguarded := v.Unguarded()
	r.Details.GuardError = unguarded
	r.NewerRule = newerRule(&l, &obs)
	describeColdStart(&r, &v)
	if g := obs.Guard; unguarded != "" && g.Required && g.FailingFor > GuardTimeout && r.Failure == "" {
		r.Failure = "required guard is unavailable: " + g.Failure
	}
	c, written := obs.Confirmed, obs.Local.Rule
	if c != nil && written != nil && (RuleVersion{Epoch: c.Epoch, Version: c.Version}).Older(*written) {
		r.Confirmed = nil // a newer rule has been written
	}
	if v.Postgres.Busy != "" {
		r.Restarted = activity.Restarted // the observation may predate the restart
	}
	if l.Phase == model.Unknown && !obs.Primary && !obs.Position.Known() {
		r.End = model.Position{} // still replaying; too low a position would mislead the operator
	}
	if obs.Receiver != "" {
		r.Upstream = obs.Receiver
	}
	if obs.Local.Promise > 0 && obs.Receiver == "" && obs.Upstream == "" && !obs.Primary {
		foreign := !obs.Local.AcceptsTimeline(&v.Leadership, obs.Position.Timeline)
		r.Promise = &Promise{Epoch: obs.Local.Promise, Position: obs.Position, Foreign: foreign}
	}
	if obs.Unsynced {
		r.Promise, r.Confirmed, r.Promoted = nil, nil, nil
	}
	switch step := activity.Step; {
	case step != nil && step.Action.JobName() != "":
		r.State = Initializing
		if r.Detail == "" {
			r.Detail = step.Action.JobName() + " is running (" + step.Reason + ")"
		}
	case step != nil && step.Action == Start:
		if !step.Standby {
			r.State = Starting // standbys cannot connect before the step completes
		} else {
			r.setError(activity.LastError)
		}
	case l.Phase == model.Unknown && obs.State == Down && obs.Local.halfRewound():
		r.State, r.Detail = Initializing, "rewind was interrupted; waiting for a primary to rewind or clone from"
	default:
		r.setError(activity.LastError)
	}
	if activity.Queued != "" {
		r.Queued, r.Detail = true, activity.Queued
	}
	if r.State != Running {
		r.LastError = activity.LastError
	}
	expected := restartsInPlace(&v) || v.IsBeingCompared() || v.passedComparison() || activity.Queued != ""
	if obs.State == Down && obs.Crashed && !restarting(v, activity) && !expected && r.Failure == "" {
		r.Failure = "PostgreSQL exited unexpectedly"
	}
	if !restarting(v, activity) && r.Failure == "" {
		r.Failure = staleElection(&v)
	}
	return r
}

// AdmitsClients reports whether the instance is open and that has taken effect, so that clients can be sent to it.
func (r *Report) AdmitsClients() bool { return r.Open && !r.Opening }

// observedReport returns the part of a report that depends on the observation alone.
func observedReport(obs *Observation) Report {
	return Report{
		SystemID:        obs.Local.SystemID,
		State:           obs.State,
		Detail:          obs.Detail,
		Failure:         obs.Failure,
		NeedsWAL:        obs.NeedsWAL,
		DiskFull:        obs.DiskFull,
		DiskLevel:       obs.DiskLevel,
		ArchiveBacklog:  obs.ArchiveBacklog,
		Unresponsive:    obs.Unresponsive,
		Frozen:          obs.Frozen,
		Readiness:       obs.Readiness,
		Primary:         obs.Primary,
		Open:            obs.Open,
		Opening:         obs.Opening,
		End:             obs.End,
		Replayed:        obs.Replayed,
		Cold:            obs.Local.Cold,
		Archive:         obs.Archive,
		Parent:          obs.Parent,
		PrimaryEnd:      obs.PrimaryEnd,
		Progress:        obs.Progress,
		Version:         obs.Version,
		ReplayPaused:    obs.ReplayPaused,
		Collations:      obs.Collations,
		HighestEpoch:    max(obs.Local.Promise, ruleEpoch(obs.Local)),
		StoppedAt:       obs.Stopped,
		Senders:         obs.Senders,
		Promoted:        obs.Promoted,
		Confirmed:       obs.Confirmed,
		CommitWait:      obs.CommitWait,
		PendingRestart:  obs.PendingRestart,
		RestartInPlace:  obs.RestartInPlace,
		Restarted:       obs.Local.Restarted,
		AppliedRevision: obs.AppliedRevision,
		SpecRejected:    obs.SpecRejected,
		Settings:        obs.Settings,
		LogicalSlots:    obs.LogicalSlots,
		Guarded:         obs.Guard != nil && (obs.Guard.Required || obs.Guard.Failure == ""),
		Armed:           obs.Guard != nil && obs.Guard.Armed && obs.Guard.Failure == "",
		FailsafePrimary: obs.Local.FailsafePrimary,
		Details:         obs.Details,
	}
}

// restarting reports whether a step may have had PostgreSQL down at the time of the observation, which would
// otherwise look like a crash.
func restarting(v InstanceView, activity Activity) bool {
	if activity.Step == nil {
		return v.Postgres.Busy != "" // the step finished after the observation
	}
	return activity.Step.Action == Start || activity.Step.Action == Detach || activity.Step.Action == Follow
}

// setError records the error of a step. If PostgreSQL is down, the error also counts as a failure.
func (r *Report) setError(problem string) {
	if problem == "" {
		return
	}
	r.Detail = problem
	if r.State == Down && r.Failure == "" {
		r.Failure = problem
	}
}

// ruleEpoch returns the last epoch in which the instance wrote a sync rule as the primary, or zero.
func ruleEpoch(l Local) model.Epoch {
	if l.Rule == nil {
		return 0
	}
	return l.Rule.Epoch
}

// IncarnationLost returns why the instance must be reinitialized, or "". found is a reason that a step has
// already discovered; it takes precedence.
func IncarnationLost(v InstanceView, obs Observation, found string) string {
	switch {
	case found != "":
		return found
	case obs.Directory == NoDirectory && obs.DirectoryError == "" &&
		missingDataReason(v.Leadership, v.Self.Incarnation) != "":
		return missingDataReason(v.Leadership, v.Self.Incarnation)
	case obs.DirectoryError != "":
		return obs.DirectoryError
	case obs.Local.Overtaken:
		return "it went back in time while it was running as the primary"
	case obs.Local.SystemID != "" && v.Leadership.SystemID != "" && obs.Local.SystemID != v.Leadership.SystemID:
		return "system identifier is " + obs.Local.SystemID + " but the cluster's is " + v.Leadership.SystemID
	case UnfinishedRewind(v.Leadership, obs.Local) != "":
		return UnfinishedRewind(v.Leadership, obs.Local)
	case lockedOutForGood(&v, &obs):
		return "pgctl's roles were locked out when it stopped, so it cannot be examined or rewound"
	case missingWAL(&v) != nil:
		return "" // it stays as it is until an operator decides
	}
	obs.Delayed = v.Postgres.Delayed
	if ends, old := needsRemovedWAL(obs, v.Source); old {
		return fmt.Sprintf("required WAL has been removed: local WAL ends at %s, the primary's starts at %s",
			ends, v.Source.OldestWAL)
	}
	if v.Source != nil && v.Source.Incarnation == v.Leadership.Primary && obs.ReplayDone && obs.Upstream == "" &&
		!obs.Primary && obs.State == Running {
		local, own := obs.Local, v.CorrectedLocal()
		local.MaxTimeline, local.PendingEpoch = own.MaxTimeline, own.PendingEpoch
		switch divergence, reason := CheckDivergence(&v.Leadership, local, obs.PostgresStatus, *v.Source); {
		case divergence == Incompatible:
			return reason
		case divergence == Diverged:
			return reasonNotToRewind(&v)
		}
	}
	return ""
}

// lockedOutForGood reports whether a standby cannot receive the primary's repair of the agent's roles, because it
// would have to be queried before it may follow. Its data is given up only while another primary is steady.
func lockedOutForGood(v *InstanceView, obs *Observation) bool {
	l, self := &v.Leadership, v.Self.Incarnation
	return obs.LockedOut && l.Phase == model.Steady && l.Primary != self && obs.Upstream != self.MemberName(l.Epoch)
}

// reasonNotToRewind returns why a diverged instance must be copied anew, so that its data directory is kept, or "".
func reasonNotToRewind(v *InstanceView) string {
	const keeping = "; keeping it instead of rewinding"
	afterRestore := func(r model.TimelineRecord) bool { return restoreLeftBehind(r, v.Postgres.Timeline) }
	switch {
	case dataLossAccepted(&v.Leadership, v.Postgres.Timeline):
		return "data directory may hold the only copy of commits lost in a manual failover" + keeping
	case slices.ContainsFunc(v.Leadership.History, afterRestore):
		return "data directory may hold commits that the restored store does not know of" + keeping
	case mayHoldLostCommits(v):
		return "data directory has WAL that was not compared when all hosts restarted" + keeping
	}
	return ""
}

// dataLossAccepted reports whether an operator's failover, with data loss or after a store restore, may have left
// acknowledged commits behind on timeline t.
func dataLossAccepted(l *model.Leadership, t model.Timeline) bool {
	return slices.ContainsFunc(l.History, func(r model.TimelineRecord) bool {
		// Check all earlier timelines, not just the parent, which may stem from an external promotion.
		return t < r.Timeline && r.DataLossAccepted || restoreLeftBehind(r, t) && !r.Verified
	})
}

// restoreLeftBehind reports whether r records a store restore after which the primary did not continue on timeline t.
func restoreLeftBehind(r model.TimelineRecord, t model.Timeline) bool {
	return r.State == model.TimelineForeign && t < r.Timeline && t != r.Parent
}

// needsRemovedWAL returns the end of the instance's WAL, and whether it cannot stream because the source has
// already removed the WAL that follows.
func needsRemovedWAL(obs Observation, source *Source) (ends model.LSN, old bool) {
	switch {
	case source == nil:
		return 0, false
	case obs.RewoundEnd > 0: // not yet consistent, so it does not use the archive
		return obs.RewoundEnd, obs.RewoundEnd < source.OldestWAL
	}
	ends = obs.Replayed
	if obs.Delayed { // it has received more than it replayed
		ends = max(ends, obs.Position.LSN)
	}
	return ends, obs.State == Running && !obs.Primary && obs.ReplayDone && obs.Receiver == "" && ends > 0 &&
		ends < source.OldestWAL && !obs.CanRestore
}
