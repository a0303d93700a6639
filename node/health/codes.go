package health

import "github.com/pgctl/pgctl/api"

// CoreProblems returns the problems that this package reports.
func CoreProblems() Catalog { return problems }

const (
	runbookCreation       = "docs/runbooks.md#a-creation-or-restore-is-stuck"
	runbookNoPrimary      = "docs/runbooks.md#no-primary"
	runbookHost           = "docs/runbooks.md#a-host-is-down"
	runbookDisk           = "docs/runbooks.md#a-disk-is-full"
	runbookDiskFault      = "docs/runbooks.md#a-disk-has-stalled-or-failed"
	runbookGuard          = "docs/runbooks.md#no-guard-is-watching"
	runbookUnknownPrimary = "docs/runbooks.md#the-primary-is-unknown"
	runbookStandby        = "docs/runbooks.md#a-standby-is-missing-or-lags"
	runbookGeneral        = "docs/runbooks.md#find-the-cause"
	runbookChange         = "docs/runbooks.md#a-change-is-not-in-effect"
	runbookClients        = "docs/runbooks.md#clients-cannot-connect"
	runbookPort           = "docs/runbooks.md#a-port-is-unreachable"
	runbookVacuum         = "docs/runbooks.md#vacuum-is-held-back"
	runbookCollations     = "docs/runbooks.md#indexes-are-out-of-order"
	runbookMigration      = "docs/runbooks.md#an-upgrade-or-import-is-stuck"
)

var problems Catalog

var (
	codeClusterUnplaced = problems.Declare("cluster-unplaced", runbookCreation,
		"No instance has been placed on a host.")
	codeClusterCreating = problems.Declare("cluster-creating", runbookCreation,
		"The first instance is being created or restored.")
	codeClusterOpening = problems.Declare("cluster-opening", runbookNoPrimary,
		"A new cluster does not accept connections yet.")
	codePrimaryUnassigned = problems.Declare("primary-unassigned", runbookNoPrimary,
		"The primary is assigned to no host.")
	codePrimaryDaemonUnreachable = problems.Declare("primary-daemon-unreachable", runbookHost,
		"The primary's daemon is silent, but PostgreSQL still runs.")
	codePrimaryDiskFull = problems.Declare("primary-disk-full", runbookDisk,
		"The disk of the primary is full.")
	codePrimaryUnavailable = problems.Declare("primary-unavailable", runbookNoPrimary,
		"The primary or its host has failed.")
	codePrimaryClosed = problems.Declare("primary-closed", runbookNoPrimary,
		"The primary admits no clients until its standbys confirm it.")
	codePrimaryRestarting = problems.Declare("primary-restarting", runbookNoPrimary,
		"The primary is restarting on request.")
	codePrimaryUnresponsive = problems.Declare("primary-unresponsive", runbookNoPrimary,
		"PostgreSQL on the primary does not answer.")
	codePrimaryPortUnreachable = problems.Declare("primary-port-unreachable", runbookPort,
		"No other host can open a connection to the primary.")
	codePrimaryUnguarded = problems.Declare("primary-unguarded", runbookGuard,
		"No guard enforces the primary's lease.")
	codePrimaryUnknown = problems.Declare("primary-unknown", runbookUnknownPrimary,
		"No primary runs since the store was restored or recovered.")
	codePrimaryUnconfirmed = problems.Declare("primary-unconfirmed", runbookUnknownPrimary,
		"A primary runs, but the restored store has not confirmed it.")
	codeCommitsBlocked = problems.Declare("commits-blocked", runbookStandby,
		"Too few standbys acknowledge commits.")

	codeDiskStalled = problems.Declare("disk-stalled", runbookDiskFault,
		"A write to the disk of an instance or its daemon does not return.")
	codeDiskFailed = problems.Declare("disk-failed", runbookDiskFault,
		"The disk of an instance or its daemon returns errors, is read-only or is not mounted.")

	codeElectionRunning = problems.Declare("election-running", runbookNoPrimary,
		"A new primary is being elected.")
	codeElectionBlocked = problems.Declare("election-blocked", runbookNoPrimary,
		"No election is safe without instances that are unreachable.")
	codeQuorumLost = problems.Declare("quorum-lost", api.RunbookQuorum,
		"The cluster is down, and no majority of the servers is reachable.")
	codeSwitchoverRunning = problems.Declare("switchover-running", runbookNoPrimary,
		"A switchover is in progress.")
	codePromotionRunning = problems.Declare("promotion-running", runbookNoPrimary,
		"The elected instance is being promoted.")
	codePromotionFailed = problems.Declare("promotion-failed", runbookNoPrimary,
		"The elected instance could not be promoted, and tries again.")
	codeHealthUnknown = problems.Declare("health-unknown", api.RunbookQuorum,
		"The daemon that was asked has no heartbeat data.")
	codeFailoverPaused = problems.Declare("failover-paused", runbookGeneral,
		"An operator has paused automatic failover.")

	codeSyncStandbyMissing = problems.Declare("sync-standby-missing", runbookStandby,
		"Commits wait for no standby, although they should.")
	codeSyncCountDiffers = problems.Declare("sync-count-differs", runbookStandby,
		"Commits wait for another number of standbys than declared.")
	codeSyncRuleChanging = problems.Declare("sync-rule-changing", runbookChange,
		"The primary has not confirmed a new sync rule.")
	codeStandbyFailed = problems.Declare("standby-failed", runbookStandby,
		"PostgreSQL on a standby has failed or is stopped.")
	codeStandbyUnreachable = problems.Declare("standby-unreachable", runbookHost,
		"The host of a standby sends no heartbeats.")
	codeStandbyDiskFull = problems.Declare("standby-disk-full", runbookDisk,
		"The disk of a standby is full.")
	codeStandbyPortUnreachable = problems.Declare("standby-port-unreachable", runbookPort,
		"No other host of the cluster can open a connection to a standby.")
	codeStandbyStarting = problems.Declare("standby-starting", runbookStandby,
		"A standby is being copied, rewound or started.")
	codeStandbyNotStreaming = problems.Declare("standby-not-streaming", runbookStandby,
		"A standby receives no WAL from the primary.")
	codeStandbyLagging = problems.Declare("standby-lagging", runbookStandby,
		"A standby is too far behind to serve reads.")
	codeStandbyReplayPaused = problems.Declare("standby-replay-paused", runbookStandby,
		"WAL replay is paused on a standby.")
	codeStandbyNotCandidate = problems.Declare("standby-not-candidate", runbookChange,
		"The primary's failsafe check does not include a standby yet.")
	codeStandbyNotSynchronous = problems.Declare("standby-not-synchronous", runbookChange,
		"A standby has not joined the sync rule yet.")

	codeInstancesUnplaced = problems.Declare("instances-unplaced", runbookCreation,
		"Fewer instances are placed than declared.")
	codeInstancesSurplus = problems.Declare("instances-surplus", runbookChange,
		"There are more instances than declared.")
	codeInstanceLeaving = problems.Declare("instance-leaving", runbookChange,
		"An instance is being removed.")
	codeInstanceReinitPending = problems.Declare("instance-reinit-pending", runbookChange,
		"An instance will be reinitialized on request.")
	codeInstanceRebuilding = problems.Declare("instance-rebuilding", runbookChange,
		"An instance of a lost host is being rebuilt on another.")
	codeInstanceMoving = problems.Declare("instance-moving", runbookChange,
		"An instance is moving to another host.")
	codeInstanceOnDrainedHost = problems.Declare("instance-on-drained-host", runbookChange,
		"An instance has yet to leave a drained host.")
	codeInstanceRestarting = problems.Declare("instance-restarting", runbookChange,
		"An instance is restarting.")
	codeInstanceStopping = problems.Declare("instance-stopping", runbookHost,
		"An instance of a stopped or deleted cluster still runs.")
	codeInstanceStopUnconfirmed = problems.Declare("instance-stop-unconfirmed", runbookHost,
		"An instance should be stopped, but its host is silent.")

	codeRestartRequested = problems.Declare("restart-requested", runbookChange,
		"An instance will be restarted on request.")
	codeRestartPending = problems.Declare("restart-pending", runbookChange,
		"Parameters that the manifest has changed need a restart.")
	codeRestartUnplanned = problems.Declare("restart-unplanned", runbookChange,
		"Parameters that were changed outside the manifest need a restart.")
	codeSpecPending = problems.Declare("spec-pending", runbookChange,
		"An instance has not applied the current spec.")
	codeSpecRejected = problems.Declare("spec-rejected", runbookChange,
		"Declared settings cannot take effect.")
	codeSpecRolledBack = problems.Declare("spec-rolled-back", runbookChange,
		"A change of parameters has failed, and was undone.")
	codeLimitsRaised = problems.Declare("limits-raised", runbookChange,
		"A standby keeps higher limits than declared, to match the primary.")
	codeModeChanging = problems.Declare("mode-changing", runbookChange,
		"The cluster is not in the declared durability mode yet.")

	codeLoginsFailing = problems.Declare("logins-failing", runbookClients,
		"PostgreSQL refuses the logins of clients.")
	codeLoginsSlow = problems.Declare("logins-slow", runbookClients,
		"New connections wait for seconds, because too many arrive at once.")
	codeCatalogLocked = problems.Declare("catalog-locked", runbookClients,
		"New sessions wait for a lock on a system catalog.")
	codePrimaryReadOnly = problems.Declare("primary-read-only", runbookClients,
		"A setting that was made by hand makes all transactions read-only.")
	codeDatabaseInvalid = problems.Declare("database-invalid", runbookClients,
		"An unfinished DROP DATABASE has left a declared database invalid.")
	codeVacuumHeldBack = problems.Declare("vacuum-held-back", runbookVacuum,
		"A replication slot keeps VACUUM from removing dead rows.")

	codeCollationsUnknown = problems.Declare("collations-unknown", runbookCollations,
		"The primary has not reported its collation versions.")
	codeCollationsRepairing = problems.Declare("collations-repairing", runbookCollations,
		"The primary must check and rebuild indexes for its collation versions.")
	codeCollationsChecking = problems.Declare("collations-checking", runbookCollations,
		"A standby with other collation versions is checking its indexes.")
	codeCollationsBreakIndexes = problems.Declare("collations-break-indexes", runbookCollations,
		"Indexes are out of order for the collation versions of a standby.")
	codeCollationsBreakConstraints = problems.Declare("collations-break-constraints", runbookCollations,
		"Indexes that enforce constraints are out of order on a standby.")

	codeStandbyClusterCopying = problems.Declare("standby-cluster-copying", runbookMigration,
		"An instance of a standby cluster is copying its upstream.")
	codeStandbyClusterNotFollowing = problems.Declare("standby-cluster-not-following", runbookMigration,
		"An instance of a standby cluster does not follow its upstream.")
	codeStandbyClusterAbandoned = problems.Declare("standby-cluster-abandoned", runbookMigration,
		"The source no longer writes to the archive that the cluster follows.")
	codeStandbyClusterPromoting = problems.Declare("standby-cluster-promoting", runbookMigration,
		"A standby cluster is being promoted.")
)
