package ha

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// InstanceView is the input of [Act]: everything that an agent knows about its instance.
type InstanceView struct {
	Self model.Instance `json:"self"`
	// Leadership comes from the host's copy of the store and may be stale.
	Leadership model.Leadership `json:"leadership"`
	// Members are all instances of the cluster, including Self.
	Members  []model.Instance `json:"members"`
	Local    Local            `json:"local"`
	Postgres PostgresStatus   `json:"postgres"`
	// Source describes the instance's upstream in this epoch, or is nil if it is not known yet.
	Source *Source `json:"source,omitempty"`
	// StoreAge is the time since the host last knew its copy of the store to be current.
	StoreAge time.Duration `json:"storeAge"`
	// UnackedFor is the time since enough standbys to complete a commit last replied to this primary.
	UnackedFor time.Duration `json:"unackedFor"`
	// LeaseRemaining is the time until the lease expires. It matters only for a primary that uses a lease.
	LeaseRemaining time.Duration `json:"leaseRemaining"`
	// LeaseAcquired is true if the instance has held a lease, possibly expired by now, since the cluster
	// began to use leases.
	LeaseAcquired bool `json:"leaseAcquired,omitempty"`
	// ComparedIn is the last epoch in which this agent has seen [InstanceView.IsBeingCompared]. It is kept only in
	// memory, so that no snapshot of a disk brings it back.
	ComparedIn model.Epoch `json:"comparedIn,omitempty"`
}

// Local is the durable state of one incarnation, stored beside its data directory. The agent fsyncs each
// change before acting on it. The JSON encoding is an on-disk format and must not change.
type Local struct {
	// Format is the version of the file format, currently 1.
	Format      int               `json:"format"`
	Cluster     string            `json:"cluster"`
	Instance    string            `json:"instance"`
	Incarnation model.Incarnation `json:"incarnation"`
	SystemID    string            `json:"systemID,omitempty"`
	// Promise is the highest epoch promised. The instance acknowledges no WAL to primaries of earlier epochs.
	// It never decreases.
	Promise model.Epoch `json:"promise,omitempty"`
	// MaxTimeline is the highest timeline to which pgctl has directed the instance, or zero if unknown. WAL
	// on a higher timeline comes from a promotion outside pgctl.
	MaxTimeline model.Timeline `json:"maxTimeline,omitempty"`
	// PendingEpoch is set when the standby attached to an upstream that was not yet promoted. The timeline
	// allocated in that epoch is also accepted.
	PendingEpoch model.Epoch `json:"pendingEpoch,omitempty"`
	// Rule identifies the sync rule last written to synchronous_standby_names, or is nil if there was none.
	Rule *RuleVersion `json:"rule,omitempty"`
	// RewindEpoch is the epoch in which an unfinished rewind began, or zero. It is set before pg_rewind runs,
	// because an interrupted pg_rewind leaves the data directory corrupt.
	RewindEpoch model.Epoch `json:"rewindEpoch,omitempty"`
	// Rewound is true if pg_rewind has completed but the instance still needs WAL from the source to become
	// consistent. It implies RewindEpoch != 0.
	Rewound bool `json:"rewound,omitempty"`
	// Cold is true from when a new daemon finds PostgreSQL stopped until the instance has all WAL of a steady primary.
	// Its disk may have been reverted to a snapshot meanwhile, so it may lack commits that it has acknowledged.
	Cold bool `json:"cold,omitempty"`
	// Acknowledged is a recent record boundary up to which the instance, as the primary, had all acknowledgements that
	// its commits need. Later WAL may have had them too.
	Acknowledged model.Position `json:"acknowledged,omitzero"`
	// Overtaken is set for good once PostgresStatus.Overtaken was seen, or the primary's host was resumed from a snapshot.
	Overtaken bool `json:"overtaken,omitempty"`
	// Restarted is the last model.Instance.Restart that was carried out.
	Restarted uint64 `json:"restarted,omitempty"`
	// FailsafePrimary is the primary that has announced that its failsafe checks include this incarnation.
	FailsafePrimary model.Incarnation `json:"failsafePrimary,omitempty"`
}

// AcceptsTimeline reports whether the incarnation can have reached timeline t under pgctl's direction.
func (l Local) AcceptsTimeline(leadership *model.Leadership, t model.Timeline) bool {
	record, allocated := leadership.Record(t)
	return l.MaxTimeline == 0 || t <= l.MaxTimeline || allocated && record.Epoch == l.PendingEpoch
}

// halfRewound reports whether pg_rewind has started but not completed, which makes the data directory
// unusable. After completion the instance streams, and may acknowledge commits before it accepts connections
// (P12).
func (l Local) halfRewound() bool { return l.RewindEpoch != 0 && !l.Rewound }

// RecordAdoption updates l for the data of an adopted member. It has reached its timeline in the first epoch, like an
// instance that has followed or become the primary of that.
func (l *Local) RecordAdoption(owner *model.FormerOwner) {
	l.SystemID = owner.SystemID
	l.MaxTimeline = owner.Timeline
	l.Promise = max(l.Promise, model.AdoptionEpoch)
}

// RecordFollow updates l for a Follow or CatchUp step. The result must be durable before streaming begins.
func (l *Local) RecordFollow(s Step) {
	l.Promise, l.RewindEpoch, l.Rewound, l.PendingEpoch = max(l.Promise, s.Epoch), 0, false, 0
	if s.BeforePromotion {
		l.PendingEpoch = s.Epoch
	}
	if s.BeforePromotion || s.Action == CatchUp {
		l.MaxTimeline = s.Timeline // the upstream is still a standby and could be promoted outside pgctl
	} else {
		l.MaxTimeline = max(l.MaxTimeline, s.Timeline)
	}
}

// RecordRule updates l for a step that applies a sync rule. The result must be durable before the rule is written.
func (l *Local) RecordRule(s Step) {
	l.Rule = &RuleVersion{Epoch: s.Epoch, Version: s.Rule.Version}
	l.Cold = false // only a steady primary gets such a step
}

// RuleVersion identifies a sync rule. A primary never writes an older rule than the last one it wrote.
type RuleVersion struct {
	Epoch   model.Epoch `json:"epoch"`
	Version uint64      `json:"version"`
}

// Older reports whether m precedes other, comparing by epoch and then by version.
func (m RuleVersion) Older(other RuleVersion) bool {
	return m.Epoch < other.Epoch || m.Epoch == other.Epoch && m.Version < other.Version
}

// PostgresStatus is the observed state of an instance's PostgreSQL processes and data directory.
type PostgresStatus struct {
	Directory Directory `json:"directory"`
	// DirectoryError, if not empty, is why the data directory must not be used, for example because it
	// belongs to another incarnation or was replaced by an older copy.
	DirectoryError string `json:"directoryError,omitempty"`
	// Busy, if not empty, names the step in progress. Act returns no steps meanwhile.
	Busy  string `json:"busy,omitempty"`
	State State  `json:"state"`
	// Crashed is true if PostgreSQL exited without the agent stopping it.
	Crashed bool `json:"crashed,omitempty"`
	// OutOfMemory is true if it crashed because the OOM killer ended a child of the postmaster while it was open.
	OutOfMemory bool `json:"outOfMemory,omitempty"`
	// DownFor is how long PostgreSQL has been down.
	DownFor time.Duration `json:"downFor,omitempty"`
	// SwitchoverEpoch is the epoch of the switchover for which PostgreSQL shut down cleanly, or zero.
	SwitchoverEpoch model.Epoch `json:"switchoverEpoch,omitempty"`
	// StandbySignal is true if standby.signal exists.
	StandbySignal bool `json:"standbySignal,omitempty"`
	// Primary is true if PostgreSQL is out of recovery.
	Primary bool `json:"primary,omitempty"`
	// Open is true from the moment that clients may be admitted.
	Open bool `json:"open,omitempty"`
	// Opening is true while an Open instance still rejects clients, because the change has yet to take effect.
	// Fencing must ignore it: the first client can get in at any time.
	Opening bool `json:"opening,omitempty"`
	// Timeline is the current timeline. While PostgreSQL is down it comes from pg_control, which shows a
	// promotion only after the next checkpoint.
	Timeline model.Timeline `json:"timeline,omitempty"`
	// History is the content of Timeline's history file.
	History model.TimelineHistory `json:"history,omitempty"`
	// Origins identifies those of the latest timelines whose first record is still in the local WAL. It is set on a
	// primary, and once ReplayDone is true.
	Origins []model.TimelineOrigin `json:"origins,omitempty"`
	// Position is the end of the local WAL. Elections rely on it, so it is left unknown rather than
	// understated, as it would be just after a restart (P6). While PostgreSQL is down, it is known only after ScanWAL.
	Position model.Position `json:"position"`
	// Acknowledged is the latest result of [Observation.AcknowledgedWAL], which becomes Local.Acknowledged.
	Acknowledged model.Position `json:"acknowledged,omitzero"`
	// Replayed is the replay LSN of a standby.
	Replayed model.LSN `json:"replayed"`
	// ReplayDone is true if a standby has replayed all local WAL.
	ReplayDone bool `json:"replayDone,omitempty"`
	// WALWait is how long a standby has waited for WAL without which it cannot accept connections (P12).
	WALWait time.Duration `json:"walWait,omitempty"`
	// NeedsWAL is true for such a standby after ScanWAL has determined its Position.
	NeedsWAL bool `json:"needsWAL,omitempty"`
	// Receiver is the application_name of the running WAL receiver, or empty. A receiver can outlive the
	// configuration that started it (P10).
	Receiver string `json:"receiver,omitempty"`
	// Upstream is the application_name in primary_conninfo, empty if there is none, or UnknownUpstream.
	Upstream string `json:"upstream,omitempty"`
	// UpstreamAddress is the host in primary_conninfo.
	UpstreamAddress string `json:"upstreamAddress,omitempty"`
	// Delayed is true if the spec sets a replay delay.
	Delayed bool `json:"delayed,omitempty"`
	// Overtaken is true if a standby has confirmed WAL that this primary has not written. Its host has then gone back in
	// time with PostgreSQL running, as to a snapshot with memory, and the standby's confirmations are false (P1).
	Overtaken bool `json:"overtaken,omitempty"`
	// StartedExternally is true if pgctl did not start this postmaster, so its configuration is not trusted.
	StartedExternally bool `json:"startedExternally,omitempty"`
	// CommitWait is the age of the oldest commit that is waiting for synchronous standbys.
	CommitWait time.Duration `json:"commitWait,omitempty"`
	// Confirmed is the sync rule verified for the running postmaster. A restart invalidates it.
	Confirmed *Confirmation `json:"confirmed,omitempty"`
	// Slots are the names of the members' replication slots on this instance, sorted.
	Slots []string `json:"slots,omitempty"`
	// Promoted is the last promotion that was completed and recorded on disk.
	Promoted *Promotion `json:"promoted,omitempty"`
	// UpSincePromotion is true if PostgreSQL has not restarted since that promotion.
	UpSincePromotion bool `json:"upSincePromotion,omitempty"`
	// Guard is nil if the guard is disabled on this host.
	Guard *GuardState `json:"guard,omitempty"`
	// DiskFull is Report.DiskFull.
	DiskFull bool `json:"diskFull,omitempty"`

	// SyncOverriddenFor is how long a primary's synchronous_standby_names has differed from the value that
	// pgctl wrote, for example after ALTER SYSTEM.
	SyncOverriddenFor time.Duration `json:"syncOverriddenFor,omitempty"`
}

// UnknownUpstream is the PostgresStatus.Upstream of a standby that was started by a previous daemon and
// cannot be queried because it accepts no connections.
const UnknownUpstream = "unknown before a restart"

// ShouldUnblockReplay reports whether queries that block WAL replay should be terminated. That is the case
// during an election, and when the standby is not streaming: the startup process connects to an upstream only
// between records, so a blocked standby cannot acknowledge anything.
func (s *PostgresStatus) ShouldUnblockReplay(electing bool) bool {
	return !s.ReplayDone && (electing || s.Receiver == "")
}

// Directory is the state of an incarnation's data directory.
type Directory string

// Data directory states.
const (
	NoDirectory    Directory = "none"
	ReadyDirectory Directory = "ready"
)

// Source describes the WAL of an upstream, as reported by its agent. The upstream is the primary, or during
// an election the recruit from which another one catches up.
type Source struct {
	Incarnation model.Incarnation     `json:"incarnation"`
	Epoch       model.Epoch           `json:"epoch"`
	SystemID    string                `json:"systemID"`
	Timeline    model.Timeline        `json:"timeline"`
	History     model.TimelineHistory `json:"history,omitempty"`
	// Origins is as in PostgresStatus.
	Origins []model.TimelineOrigin `json:"origins,omitempty"`
	// End is the end of the source's WAL on Timeline.
	End model.LSN `json:"end"`
	// OldestWAL is the start of the WAL that the source retains, or zero if unknown.
	OldestWAL model.LSN `json:"oldestWAL,omitempty"`
	// CheckpointTimeline is the timeline of the last checkpoint. pg_rewind reads it from pg_control, so a
	// rewind must wait until it equals Timeline.
	CheckpointTimeline model.Timeline `json:"checkpointTimeline"`
	Address            string         `json:"address"`
	// Via, if not empty, is the address of a standby to stream or clone from instead of Address.
	Via  string `json:"via,omitempty"`
	Port int    `json:"port"`
	// Streaming lists the members that stream from the source in Epoch.
	Streaming []model.Incarnation `json:"streaming,omitempty"`
}

// StreamAddress returns the address to stream from.
func (s Source) StreamAddress() string {
	if s.Via != "" {
		return s.Via
	}
	return s.Address
}

// Action is the kind of a [Step].
type Action string

// Actions. Each is safe to repeat after a crash at any point.
const (
	Initialize     Action = "initialize"    // run initdb for a new cluster
	Clone          Action = "clone"         // take a base backup of the Source
	Start          Action = "start"         // start PostgreSQL, by default closed and without an upstream
	Stop           Action = "stop"          // stop PostgreSQL within Step.Timeout
	Detach         Action = "detach"        // durably remove the upstream and stop the WAL receiver
	ScanWAL        Action = "scanwal"       // find the end of WAL in the files of an instance that cannot be queried
	RecordCurrent  Action = "current"       // durably clear Local.Cold
	RecordPromise  Action = "promise"       // durably raise Local.Promise to Step.Epoch
	Follow         Action = "follow"        // stream from the Source under the member name of Step.Epoch
	CatchUp        Action = "catchup"       // stream from another recruit under a name that is in no sync rule
	Rewind         Action = "rewind"        // run pg_rewind against the Source
	Promote        Action = "promote"       // promote to Step.Timeline, closed to clients
	ReconcileSlots Action = "slots"         // create and drop member slots to match Step.Slots
	Confirm        Action = "confirm"       // apply Step.Rule and verify it (see Confirmation)
	Open           Action = "open"          // admit clients
	Close          Action = "close"         // stop admitting clients
	Restart        Action = "restart"       // record a requested restart, then restart in place
	Reload         Action = "reload"        // reload the configuration files
	Checkpoint     Action = "checkpoint"    // run CHECKPOINT to shorten the shutdown in a switchover
	ResumeReplay   Action = "resume-replay" // end a pause of WAL replay; see Decision.Resume
	Arm            Action = "arm"           // have the guard kill the instance when its lease expires
	Disarm         Action = "disarm"        // clear the guard's deadline
)

// Step is one operation for the agent to perform on its instance.
type Step struct {
	Action Action `json:"action"`
	// Standby makes Start bring PostgreSQL up as a standby.
	Standby bool `json:"standby,omitempty"`
	// Upstream makes Start stream from the Source immediately.
	Upstream bool `json:"upstream,omitempty"`
	// Timeout bounds the shutdown in Stop and Restart, including the escalation to SIGKILL.
	Timeout time.Duration `json:"timeout,omitempty"`
	// Epoch is the epoch for which the step is taken. Stop has it only in a switchover.
	Epoch model.Epoch `json:"epoch,omitempty"`
	// Timeline is the new timeline for Promote, and the source's for Follow, CatchUp and Rewind.
	Timeline model.Timeline `json:"timeline,omitempty"`
	// BeforePromotion tells Follow that the source is still a standby on Timeline (see Local.PendingEpoch).
	BeforePromotion bool `json:"beforePromotion,omitempty"`
	// Rule is the sync rule for Confirm. If it is set for Open, one reload applies it and admits clients.
	Rule *model.SyncRule `json:"rule,omitempty"`
	// Joint lists, for Confirm, all standbys whose WAL senders must be verified.
	Joint *model.SyncRule `json:"joint,omitempty"`
	// ReadOnly makes Start admit clients to the standby.
	ReadOnly bool `json:"readOnly,omitempty"`
	// VerifyEpoch makes Open first check, by a linearizable read, that Epoch is still current.
	VerifyEpoch bool `json:"verifyEpoch,omitempty"`
	// Slots is the sorted list of desired slots for ReconcileSlots.
	Slots []string `json:"slots,omitempty"`
	// Reason explains the step in logs and status output.
	Reason string `json:"reason"`
}

// HurriesReplay reports whether replay must not wait for queries after a Start. Follow ends that, so it does not apply
// to a standby that starts open and with its upstream.
func (s Step) HurriesReplay() bool {
	resumes := s.Upstream && s.ReadOnly
	return s.Standby && !resumes
}
