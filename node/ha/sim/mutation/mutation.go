// Package mutation lists the deliberate protocol bugs that `make mutations` must detect.
//
// A hook is code that misbehaves while its mutation is enabled:
//
//	if mutation.QuorumTooSmall.On() {
//		needed--
//	}
//
// The simulator and the model checker contain their hooks. Production code does not import this package: its
// hooks are listed in overlay/hooks.txt and inserted at build time. Mutations can be enabled only with the
// mutations build tag.
package mutation

// Bug identifies a mutation. Its value describes the faulty behavior and is the key of its saved history.
type Bug string

// Mutations of member identity and timeline history.
const (
	StandbySkipsHistoryCheck Bug = "only former primaries compare timeline histories"
	NoHistoryCheck           Bug = "timeline histories are never compared"
	NameWithoutEpoch         Bug = "application_name omits the epoch"
	TimelineByPostgres       Bug = "PostgreSQL chooses the new timeline ID"
	RankByLSN                Bug = "recruits are ranked by LSN only"
	RankByFailedTimeline     Bug = "the timeline of a failed promotion raises a recruit's rank"
	TimelineRecordedLate     Bug = "a timeline is recorded as steady only after the primary opens"
	JoinByLSN                Bug = "a standby joins the sync rule on its LSN alone"
	IncarnationKept          Bug = "an instance that lost data keeps its incarnation"
	ExternalPrimaryCommits   Bug = "an externally promoted standby commits asynchronously"
	ExternalPrimaryRecruited Bug = "an externally promoted standby is recruited"
	StandbyCountedTwice      Bug = "a standby streams without a slot and can be counted twice"
)

// Mutations of promises and catch-up.
const (
	PromiseWithReceiver  Bug = "a standby promises before its WAL receiver has exited"
	PromiseNotDurable    Bug = "a promise is lost on restart"
	PromiseKeepsUpstream Bug = "a restart restores primary_conninfo after a promise"
	PromiseIgnored       Bug = "a standby follows the primary of an epoch older than its promise"
	PositionTooLow       Bug = "a restarted standby reports its position before replay has finished"
	RestoreAfterPromise  Bug = "restore_command stays enabled after a promise"
	ElectBeforeCatchUp   Bug = "a candidate is elected before it has caught up"
	CatchUpDiverged      Bug = "a candidate catches up without comparing timeline histories"
	RecruitHalfRewound   Bug = "an instance is recruited after an incomplete pg_rewind"
)

// Mutations of elections and promotion.
const (
	QuorumTooSmall        Bug = "the election quorum is one recruit too small"
	OpenBeforeSteady      Bug = "a new primary opens before the steady phase is committed"
	CloseKeepsSessions    Bug = "closing an instance does not terminate existing sessions"
	SteadyUnverified      Bug = "a promotion completes before standbys have flushed its WAL record"
	SteadyWithFewerAcks   Bug = "a promotion lowers the sync standby count instead of waiting"
	ResumeAfterElection   Bug = "the old primary resumes after another instance was elected"
	ElectBeforeStop       Bug = "a switchover target is elected before the primary has stopped"
	OpenAfterCrash        Bug = "a crashed primary restarts open to clients"
	OpenWithoutEpochCheck Bug = "a primary without sync standbys opens without verifying its epoch"
	WrittenAsFlushed      Bug = "written WAL counts as flushed"
)

// Mutations of sync rule changes.
const (
	ResumeClearsJoint     Bug = "resuming the old primary discards the joint rule"
	ModeChangedEarly      Bug = "the durability mode changes before the sync rule is empty"
	ShrinkBeforeCommit    Bug = "synchronous_standby_names shrinks before the rule is committed"
	NextRuleIgnored       Bug = "elections ignore the pending sync rule"
	SeparateQuorums       Bug = "elections check each sync rule separately instead of the joint rule"
	ReplacedRuleIgnored   Bug = "the joint rule omits a pending rule that was replaced"
	ConfirmWithoutProbe   Bug = "a sync rule is confirmed without a probe"
	ConfirmIgnoresSenders Bug = "a sync rule is confirmed without checking every WAL sender"
	StaleConfirmation     Bug = "a confirmation stays valid after a standby is lost"
	NoCheckpointerWait    Bug = "a sync rule change does not wait for the checkpointer"
	OlderRuleApplied      Bug = "an older sync rule overwrites a newer one"
	SyncNamesNotDurable   Bug = "synchronous_standby_names is written without fsync"
)

// Mutations of leases and fencing.
const (
	GrantWithoutQuorum   Bug = "a deposed Raft leader grants a lease"
	GrantDuringElection  Bug = "a lease is granted after an election has started"
	FailsafeApprovalLost Bug = "a restarted daemon ignores failsafe approvals it may have given"
	RecruitUnregistered  Bug = "an instance outside the primary's failsafe checks is recruited"
	LeaseFromReceipt     Bug = "a lease is measured from its receipt instead of its request"
	LeaseWithoutMargin   Bug = "lease expiry has no margin for clock drift"
	PromiseBeforeStop    Bug = "a primary promises before it has stopped"
)

// Mutations that prevent recovery or cause needless failovers.
const (
	NextRuleBlocks         Bug = "a pending sync rule that cannot be confirmed is never replaced"
	OldPrimaryStaysDown    Bug = "the old primary is not restarted for an election"
	FailedPromotionRepeats Bug = "a candidate whose promotion fails is elected again indefinitely"
	ClosedPrimaryKept      Bug = "a reachable but closed primary prevents failover"
	PromiseWaitsForReplay  Bug = "a promise waits for blocked WAL replay"
	HungPrimaryKept        Bug = "a hung primary is never failed over"
	AbortDuringRewind      Bug = "a promotion is aborted while standbys are being rewound"
	ProbeWritesNoWAL       Bug = "probes write no WAL, so an idle primary appears dead"
	ObserverPauseCounted   Bug = "a pause of the Raft leader counts as missed heartbeats"
	FailoverWithoutProbe   Bug = "a new Raft leader fails over without waiting for probes"
)
