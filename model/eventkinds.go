package model

// Kinds of events about failovers and switchovers.
var (
	EventBootstrapMoved = declareEvent("bootstrap.moved",
		"The host that was to initialize the cluster is unreachable, and another one does it.")
	EventClusterBootstrap = declareEvent("cluster.bootstrap",
		"An instance was chosen to initialize the cluster.")
	EventClusterCreated = declareEvent("cluster.created",
		"The first instance has initialized the cluster.")
	EventClusterOpened = declareEvent("cluster.opened",
		"The cluster admits clients for the first time.")
	EventFailoverCancelled = declareEvent("failover.cancelled",
		"A manual failover was given up.")
	EventFailoverManual = declareEvent("failover.manual",
		"An operator has requested a failover. An automatic one begins with `primary.failed`.")
	EventFailoverPaused = declareEvent("failover.paused",
		"Automatic failover was paused.")
	EventFailoverResumed = declareEvent("failover.resumed",
		"Automatic failover is enabled again.")
	EventGuardKilled = declareEvent("guard.killed",
		"The guard has killed a primary whose lease had expired.")
	EventPrewarmIncomplete = declareEvent("prewarm.incomplete",
		"A switchover goes ahead although its target has not loaded the primary's hot blocks.")
	EventPrimaryElected = declareEvent("primary.elected",
		"An instance was chosen for promotion.")
	EventPrimaryFailed = declareEvent("primary.failed",
		"The primary has failed, and an automatic failover begins.")
	EventPrimaryInterimEnded = declareEvent("primary.interim_ended",
		"A standby has caught up with an interim primary, and another election begins.")
	EventPrimaryResumed = declareEvent("primary.resumed",
		"An election has ended without a promotion, because the primary is healthy.")
	EventPrimaryServing = declareEvent("primary.serving",
		"A new primary accepts clients.")
	EventPrimarySlow = declareEvent("primary.slow",
		"The primary has not shut down in time for a switchover, and an election begins.")
	EventPrimarySteady = declareEvent("primary.steady",
		"A promotion has succeeded.")
	EventPrimaryStopped = declareEvent("primary.stopped",
		"The primary has shut down with WAL that the target of the switchover lacks, and an election begins.")
	EventPrimaryVerified = declareEvent("primary.verified",
		"The standbys have confirmed the primary after the store was restored.")
	EventComparisonStarted = declareEvent("comparison.started",
		"A primary whose host has restarted is compared with the other copies before it starts.")
	EventComparisonChanged = declareEvent("comparison.changed",
		"That comparison has a new result, or turns into an election.")
	EventRevertInstance = declareEvent("revert.instance",
		"An instance has less WAL than it had, as after a revert to a snapshot.")
	EventRevertMissing = declareEvent("revert.missing",
		"An instance has returned with acknowledged commits that the primary lacks.")
	EventPromotionFailed = declareEvent("promotion.failed",
		"A promotion was given up, and another election begins.")
	EventRebalanceStarted = declareEvent("rebalance.started",
		"A switchover was requested to spread the primaries over the hosts.")
	EventRecruitBehind = declareEvent("recruit.behind",
		"A standby fetches missing WAL from another before it can be promoted.")
	EventRecruitStalled = declareEvent("recruit.stalled",
		"A standby has stopped receiving the WAL that it needs to be promoted.")
	EventSwitchoverFailed = declareEvent("switchover.failed",
		"A switchover was given up, because its target is not ready.")
	EventSwitchoverPrepared = declareEvent("switchover.prepared",
		"The target of a switchover is ready, and the primary shuts down.")
	EventSwitchoverStarted = declareEvent("switchover.started",
		"A switchover has begun.")
	EventTimelineForeign = declareEvent("timeline.foreign",
		"A primary that pgctl had not promoted was stopped.")
	EventTimelineReserved = declareEvent("timeline.reserved",
		"An instance is on a timeline that pgctl has not created. No promotion will use that ID.")
	EventUnloggedDiscarded = declareEvent("unlogged.discarded",
		"A switchover empties unlogged tables that have rows.")
	EventUnloggedEmptied = declareEvent("unlogged.emptied",
		"A primary has opened after a crash, a promotion or a restore, so its unlogged tables are empty.")
	EventUnloggedEmpty = declareEvent("unlogged.empty",
		"The unlogged tables have no rows when a switchover, a restore or a clone begins.")
	EventUnloggedKept = declareEvent("unlogged.kept",
		"A restart or a rebalancing makes no switchover, because that would empty unlogged tables.")
	EventWALDiverged = declareEvent("wal.diverged",
		"An instance gives up WAL that the primary lacks.")
)

// Kinds of events about replication.
var (
	EventCommitsCancelled = declareEvent("commits.cancelled",
		"Commits were canceled while they waited for a standby, and have succeeded with a warning.")
	EventCommitsUnprotected = declareEvent("commits.unprotected",
		"A setting of `synchronous_commit` lets commits succeed without a standby.")
	EventCommitsWait = declareEvent("commits.wait",
		"A commit has been waiting long for a standby.")
	EventDurabilityFallback = declareEvent("durability.fallback",
		"No synchronous standby is left in another data center.")
	EventIncarnationLost = declareEvent("incarnation.lost",
		"An instance has lost its data, and no longer counts towards the quorum.")
	EventModeChanged = declareEvent("mode.changed",
		"The cluster has changed between quorum mode and lease mode.")
	EventModeKept = declareEvent("mode.kept",
		"A change of mode was canceled.")
	EventModeRequested = declareEvent("mode.requested",
		"A change to lease mode waits for the primary to acquire a lease.")
	EventReadsFenced = declareEvent("reads.fenced",
		"Read fencing was enabled.")
	EventReadsUnfenced = declareEvent("reads.unfenced",
		"Read fencing was disabled.")
	EventReplayResumed = declareEvent("replay.resumed",
		"Paused WAL replay was resumed, because the cluster cannot accept writes without it.")
	EventReplayUnblocked = declareEvent("replay.unblocked",
		"Sessions that blocked WAL replay were terminated.")
	EventRuleConfirmed = declareEvent("rule.confirmed",
		"The primary has applied a new sync rule.")
	EventRuleRequested = declareEvent("rule.requested",
		"The primary was asked to apply a new sync rule.")
	EventSenderTerminated = declareEvent("sender.terminated",
		"WAL senders were terminated that used the name of an instance, or left no room for one.")
	EventSlotForgotten = declareEvent("slot.forgotten",
		"An operator has accepted that the consumer of a logical slot may miss changes.")
	EventSlotGap = declareEvent("slot.gap",
		"The consumer of a logical slot may miss changes.")
	EventSlotRecreated = declareEvent("slot.recreated",
		"A declared physical slot was lost, and an apply has created it again.")
	EventStandbyImpaired = declareEvent("standby.impaired",
		"A standby has become a less preferred failover candidate.")
	EventStandbyRemoved = declareEvent("standby.removed",
		"A standby is no longer synchronous.")
)

// Kinds of events about instances.
var (
	EventDataRefused = declareEvent("data.refused",
		"An instance cannot use the data directory that it has found.")
	EventDataRemoved = declareEvent("data.removed",
		"Data that no instance uses was removed from a host.")
	EventInstanceConfiguration = declareEvent("instance.configuration",
		"The configuration of an instance could not be applied.")
	EventInstanceCopied = declareEvent("instance.copied",
		"An instance was built by fetching only the blocks that it lacked.")
	EventInstanceCrashed = declareEvent("instance.crashed",
		"PostgreSQL has exited unexpectedly, and restarts.")
	EventInstanceKept = declareEvent("instance.kept",
		"A previous data directory of an instance is kept on its host.")
	EventInstanceMoving = declareEvent("instance.moving",
		"An instance has begun to move to another host.")
	EventInstancePlaced = declareEvent("instance.placed",
		"An instance was assigned to a host.")
	EventInstanceRebuilding = declareEvent("instance.rebuilding",
		"An instance on a silent host is being replaced by one on another host.")
	EventInstanceRefused = declareEvent("instance.refused",
		"A host cannot run an instance that is assigned to it.")
	EventInstanceRemoving = declareEvent("instance.removing",
		"An instance begins to leave its cluster for good.")
	EventInstanceReplaced = declareEvent("instance.replaced",
		"An instance gets a new data directory.")
	EventInstanceResources = declareEvent("instance.resources",
		"The resource limits of an instance could not be applied.")
	EventInstanceRestart = declareEvent("instance.restart",
		"An instance is restarting as planned or requested.")
	EventInstanceRetired = declareEvent("instance.retired",
		"An instance on a silent host has been replaced.")
	EventInstanceStopped = declareEvent("instance.stopped",
		"An instance was stopped, because it is no longer assigned to its host.")
	EventInstanceStray = declareEvent("instance.stray",
		"PostgreSQL was started outside pgctl, and restarts under its control.")
	EventInstanceUnassigned = declareEvent("instance.unassigned",
		"An instance is left running although it is not assigned to its host.")
	EventInstanceUnplaced = declareEvent("instance.unplaced",
		"An instance fits on no host.")
	EventInstanceUntagged = declareEvent("instance.untagged",
		"An instance is removed whose settings in the manifest do not apply to its replacement.")
	EventLeftoverDismissed = declareEvent("leftover.dismissed",
		"An operator has dismissed data that was kept. There is one event for each directory.")
	EventReconcilerFailed = declareEvent("reconciler.failed",
		"Background work on an instance has failed.")
	EventReconcilerRecovered = declareEvent("reconciler.recovered",
		"Background work on an instance succeeds again.")
	EventStepFailed = declareEvent("step.failed",
		"An agent keeps failing at a step, such as starting PostgreSQL.")
	EventStepSucceeded = declareEvent("step.succeeded",
		"A step has succeeded after failed attempts.")
	EventTablespaceCreated = declareEvent("tablespace.created",
		"The missing directory of a tablespace was created.")
)

// Kinds of events about changes and planned work.
var (
	EventOperationCanceled = declareEvent("operation.canceled",
		"An operation was canceled.")
	EventReinitRequested = declareEvent("reinit.requested",
		"A new copy of the data was requested for a standby.")
	EventRequestRefused = declareEvent("request.refused",
		"A request to change a cluster was refused.")
	EventRestartCancelled = declareEvent("restart.cancelled",
		"A requested restart was canceled.")
	EventRestartRequested = declareEvent("restart.requested",
		"A restart was requested.")
	EventRolloutContinued = declareEvent("rollout.continued",
		"An operator has dismissed a failed rollout, so that other clusters continue.")
	EventRolloutFailed = declareEvent("rollout.failed",
		"A rolling restart has failed, and the same change is held back in other clusters.")
	EventRolloutFinished = declareEvent("rollout.finished",
		"A rolling restart has finished.")
	EventRolloutStarted = declareEvent("rollout.started",
		"A rolling restart has begun.")
	EventScheduleCancelled = declareEvent("schedule.cancelled",
		"A scheduled restart or switchover was canceled.")
	EventScheduleDue = declareEvent("schedule.due",
		"The time of a scheduled restart or switchover has come.")
	EventScheduleRefused = declareEvent("schedule.refused",
		"A scheduled restart or switchover could not begin.")
	EventScheduleSet = declareEvent("schedule.set",
		"A restart or switchover was scheduled.")
	EventSettingsGuarded = declareEvent("settings.guarded",
		"Manual changes to settings that pgctl manages were reverted.")
	EventSpecApplied = declareEvent("spec.applied",
		"An object of the manifest, such as a role or slot, was created, changed or dropped in PostgreSQL.")
	EventSpecChanged = declareEvent("spec.changed",
		"A manifest has changed fields of the cluster.")
	EventSpecFailed = declareEvent("spec.failed",
		"An object of the manifest, such as a role or database, could not be applied.")
	EventSpecRestored = declareEvent("spec.restored",
		"A change that was made with SQL to an object that pgctl manages was reverted.")
	EventSpecRolledBack = declareEvent("spec.rolled_back",
		"A change of parameters was rolled back, because an instance failed with it.")
	EventSyncFailed = declareEvent("sync.failed",
		"A git source has errors.")
	EventSyncRecovered = declareEvent("sync.recovered",
		"A git source no longer has errors.")
	EventWavesBegan = declareEvent("waves.began",
		"A change has begun to roll out to many clusters.")
	EventWaveEnded = declareEvent("waves.advanced",
		"A wave of a rollout has ended: passed, untested or accepted.")
	EventWavesHalted = declareEvent("waves.halted",
		"A rollout has halted, because a changed cluster or its applications suffer. Nothing was taken back.")
	EventWavesSteered = declareEvent("waves.steered",
		"An operator has paused, continued or canceled a rollout.")
	EventWavesEnded = declareEvent("waves.ended",
		"A rollout is done, was taken back, or was replaced by a later one.")
	EventWindowWaived = declareEvent("window.waived",
		"An operator has let pending work begin outside the maintenance window.")
)

// Kinds of events about clients and their access.
var (
	EventClientsLockedOut = declareEvent("clients.locked-out",
		"Clients that used to connect are no longer admitted.")
	EventClientsMissing = declareEvent("clients.missing",
		"Clients have not returned after a change of primary.")
	EventDNSUpdateFailed = declareEvent("dns.update.failed",
		"An update of a DNS server has failed.")
	EventDNSUpdateRecovered = declareEvent("dns.update.recovered",
		"All names on a DNS server are up to date again.")
	EventOutageBegan = declareEvent("outage.began",
		"New clients have been unable to commit for 5 seconds.")
	EventOutageEnded = declareEvent("outage.ended",
		"New clients can commit again.")
	EventPasswordApplied = declareEvent("password.applied",
		"A primary has set the current replication password.")
	EventPasswordRotated = declareEvent("password.rotated",
		"The password of a role was changed.")
	EventPoolerUndrained = declareEvent("pooler.undrained",
		"A pooler has not become idle in time for a switchover.")
	EventPoolerUpgraded = declareEvent("pooler.upgraded",
		"A pooler restarts with an updated PgBouncer.")
	EventRolesChanged = declareEvent("roles.changed",
		"The roles of team members were changed.")
	EventRolesProblem = declareEvent("roles.problem",
		"The roles of team members cannot be set as configured.")
	EventRolesRecovered = declareEvent("roles.recovered",
		"The roles of team members are as configured again.")
	EventSessionsTerminated = declareEvent("sessions.terminated",
		"An operator has terminated sessions.")
	EventTeamProblem = declareEvent("team.problem",
		"The members of a team could not be updated.")
	EventTeamRecovered = declareEvent("team.recovered",
		"The members of a team are up to date again.")
	EventVIPAllocated = declareEvent("vip.allocated",
		"A virtual IP was allocated from a pool.")
	EventVIPAssigned = declareEvent("vip.assigned",
		"A virtual IP was assigned to a host.")
	EventVIPChanged = declareEvent("vip.changed",
		"A cluster has got another virtual IP than it had, because that is in use or in no pool.")
	EventVIPConflict = declareEvent("vip.conflict",
		"Another machine has claimed a virtual IP.")
	EventVIPFailed = declareEvent("vip.failed",
		"A host cannot add a virtual IP.")
	EventVIPMissing = declareEvent("vip.missing",
		"A virtual IP could not be allocated.")
	EventVIPReleased = declareEvent("vip.released",
		"A virtual IP was returned to its pool.")
	EventVIPUnassigned = declareEvent("vip.unassigned",
		"No host can hold a virtual IP.")
)

// Kinds of events about disks and other resources.
var (
	EventConnectionsExhausted = declareEvent("connections.exhausted",
		"An instance has no connections left, and refuses new clients.")
	EventConnectionsLow = declareEvent("connections.low",
		"An instance has few connections left.")
	EventDiskBarred = declareEvent("disk.barred",
		"A role that keeps writing to a full disk cannot log in until there is room.")
	EventDiskFailed = declareEvent("disk.failed",
		"Writes to a disk fail, or its file system is read-only or not mounted.")
	EventDiskFilling = declareEvent("disk.filling",
		"A disk will soon be full at the current rate.")
	EventDiskFreed = declareEvent("disk.freed",
		"A full disk has room again.")
	EventDiskFull = declareEvent("disk.full",
		"The disk of an instance is full. A primary then refuses writes.")
	EventDiskLow = declareEvent("disk.low",
		"A disk is nearly full.")
	EventDiskStalled = declareEvent("disk.stalled",
		"A write to a disk does not return.")
	EventDiskWriters = declareEvent("disk.writers",
		"Sessions that write to a full disk are terminated.")
	EventMemoryExhausted = declareEvent("memory.exhausted",
		"An instance has run out of memory, and restarts.")
	EventMemoryLow = declareEvent("memory.low",
		"An instance is short of memory.")
	EventPoolMissing = declareEvent("pool.missing",
		"A storage pool of a host is unavailable.")
	EventQueryStopped = declareEvent("query.stopped",
		"A query was stopped because of its temporary files.")
	EventVolumeFailed = declareEvent("volume.failed",
		"Work on a volume has failed.")
	EventVolumeFilling = declareEvent("volume.filling",
		"A volume is nearly full.")
	EventVolumeGrown = declareEvent("volume.grown",
		"A volume has grown.")
	EventVolumeRemoved = declareEvent("volume.removed",
		"An empty volume was removed.")
	EventWraparoundNear = declareEvent("wraparound.near",
		"A database is approaching transaction ID or multixact wraparound.")
	EventWraparoundReached = declareEvent("wraparound.reached",
		"PostgreSQL refuses writes to prevent wraparound.")
)

// Kinds of events about the condition of the data.
var (
	EventAutovacuumRecounted = declareEvent("autovacuum.recounted",
		"The analysis of the tables that restores autovacuum's counters has ended.")
	EventAutovacuumRecounting = declareEvent("autovacuum.recounting",
		"Tables are analyzed, because a promotion, crash or upgrade has reset autovacuum's counters.")
	EventCollationChecked = declareEvent("collation.checked",
		"A standby with other collation versions has checked its indexes.")
	EventCollationFailed = declareEvent("collation.failed",
		"Indexes could not be checked or rebuilt for other collation versions.")
	EventCollationRefreshed = declareEvent("collation.refreshed",
		"All indexes are right for the primary's collation versions.")
	EventDataCollation = declareEvent("data.collation",
		"The primary has other collation versions than its indexes were built with.")
	EventDataDamaged = declareEvent("data.damaged",
		"An instance has invalid pages or read errors.")
	EventRepairFailed = declareEvent("repair.failed",
		"An instance could not be built from a backup to replace a damaged primary.")
	EventRepairRestored = declareEvent("repair.restored",
		"An instance was built from a backup, because the primary is damaged.")
	EventRepairStarted = declareEvent("repair.started",
		"The repair of a damaged instance has begun.")
)

// Kinds of events about backups and restores.
var (
	EventArchiveCommandFailing = declareEvent("archive-command.failing",
		"The team's archive command fails or lags.")
	EventArchiveCommandGap = declareEvent("archive-command.gap",
		"The team's archive command has not been given all WAL.")
	EventArchiveCommandRecovered = declareEvent("archive-command.recovered",
		"The team's archive command works again.")
	EventArchiveAbandoned = declareEvent("archive.abandoned",
		"Unarchived WAL was given up to keep the disk from filling.")
	EventArchiveFailing = declareEvent("archive.failing",
		"WAL archiving fails or lags.")
	EventArchiveGap = declareEvent("archive.gap",
		"WAL is missing from the archive.")
	EventArchiveRecovered = declareEvent("archive.recovered",
		"WAL archiving works again.")
	EventArchiveRepaired = declareEvent("archive.repaired",
		"The newest backup can be recovered up to the present again.")
	EventArchiveSuccessor = declareEvent("archive.successor",
		"Another installation has restored the cluster, and writes a series of backups beside the cluster's own.")
	EventArchiveSetAside = declareEvent("archive.set_aside",
		"WAL and backups that are not in the primary's history were moved into a series of their own.")
	EventBackupCreated = declareEvent("backup.created",
		"A base backup or dump was taken.")
	EventBackupDamaged = declareEvent("backup.damaged",
		"Files in a repository are damaged, and cannot be repaired at present.")
	EventBackupDeleted = declareEvent("backup.deleted",
		"A backup was deleted on request.")
	EventBackupExpired = declareEvent("backup.expired",
		"The expired backups of an earlier series were deleted.")
	EventBackupFailed = declareEvent("backup.failed",
		"A backup, dump, drill or deletion has failed.")
	EventBackupInterrupted = declareEvent("backup.interrupted",
		"A backup, dump, drill or deletion was interrupted.")
	EventBackupObjectRestored = declareEvent("backup.object_restored",
		"A database or table was restored into the cluster.")
	EventBackupRepaired = declareEvent("backup.repaired",
		"Damaged or missing files in a repository were repaired.")
	EventBackupRestored = declareEvent("backup.restored",
		"The first instance of a cluster has got its data from a backup or from another cluster.")
	EventBackupUnusable = declareEvent("backup.unusable",
		"A backup cannot be restored.")
	EventBackupVerified = declareEvent("backup.verified",
		"A drill has restored and checked a backup.")
	EventCloneDiscarded = declareEvent("clone.discarded",
		"A thin clone is deleted to spare its source.")
	EventCloneExpired = declareEvent("clone.expired",
		"A clone has expired, and is deleted.")
	EventCloneExpiring = declareEvent("clone.expiring",
		"A clone will soon expire.")
	EventRepositoryAccepted = declareEvent("repository.accepted",
		"An operator has accepted what a host finds at the location of a repository.")
	EventRevertRepository = declareEvent("revert.repository",
		"A repository has WAL that the primary lacks: from a copy of the cluster, or from before a revert of its hosts.")
	EventRefreshFailed = declareEvent("refresh.failed",
		"A copy has not got the present data of its source, and keeps what it had.")
	EventRestoreCanceled = declareEvent("restore.canceled",
		"A restore in place was canceled.")
	EventRestoreIncomplete = declareEvent("restore.incomplete",
		"The data that a cluster has got from a backup or from another cluster is damaged, or may lack commits.")
	EventRestoreReplaced = declareEvent("restore.replaced",
		"A restore in place, or its undoing, has replaced the data of the cluster.")
	EventRestoreRequested = declareEvent("restore.requested",
		"A restore in place, or its undoing, was requested.")
	EventStandbyRestored = declareEvent("standby.restored",
		"A standby was restored together with the primary, and needs no copy.")
)

// Kinds of events about imports, migrations and upgrades.
var (
	EventMigrationCopying = declareEvent("migration.copying",
		"The initial sync of a logical migration has begun.")
	EventMigrationCutover = declareEvent("migration.cutover",
		"Writes move to the subscriber of a logical migration.")
	EventMigrationEnded = declareEvent("migration.ended",
		"A logical migration has ended.")
	EventMigrationFailed = declareEvent("migration.failed",
		"The subscriber of a logical migration does not follow.")
	EventMigrationRequested = declareEvent("migration.requested",
		"An operator has requested a step of a logical migration.")
	EventMigrationRestarted = declareEvent("migration.restarted",
		"The data of a logical migration will be copied again.")
	EventSourceChanged = declareEvent("source.changed",
		"A replication slot or role was changed on the source of a standby cluster.")
	EventStandbyCopying = declareEvent("standby.copying",
		"A standby cluster copies its source again.")
	EventStandbyCutover = declareEvent("standby.cutover",
		"The promotion of a standby cluster was requested.")
	EventStandbyDetached = declareEvent("standby.detached",
		"Subscriptions or jobs that a cluster has inherited from its source were disabled, or need a check.")
	EventStandbyLeader = declareEvent("standby.leader",
		"A standby cluster has a new standby leader.")
	EventStandbyPromoting = declareEvent("standby.promoting",
		"A standby cluster has stopped following its source, and elects a primary.")
	EventStandbyServing = declareEvent("standby.serving",
		"A standby cluster has copied its source, and serves reads.")
	EventUpgradeCompleted = declareEvent("upgrade.completed",
		"A major upgrade has finished on all instances.")
	EventUpgradeConverting = declareEvent("upgrade.converting",
		"`pg_upgrade` is running on the primary.")
	EventUpgradeCopying = declareEvent("upgrade.copying",
		"A standby is copied in full after a major upgrade.")
	EventUpgradeFailed = declareEvent("upgrade.failed",
		"A major upgrade was given up, and the data is unchanged.")
	EventUpgradeHeld = declareEvent("upgrade.held",
		"A major upgrade is held back.")
	EventUpgradeLinked = declareEvent("upgrade.linked",
		"A standby has reused its own files after a major upgrade.")
	EventUpgradeOpened = declareEvent("upgrade.opened",
		"The new major version opens to clients.")
	EventUpgradeRehearsed = declareEvent("upgrade.rehearsed",
		"The rehearsal of a major upgrade has passed.")
	EventUpgradeRehearsing = declareEvent("upgrade.rehearsing",
		"A major upgrade is rehearsed on a copy.")
	EventUpgradeRequested = declareEvent("upgrade.requested",
		"An operator has requested a step of a major upgrade.")
	EventUpgradeRolledBack = declareEvent("upgrade.rolled_back",
		"The cluster is back on its former major version.")
	EventUpgradeRollingBack = declareEvent("upgrade.rolling_back",
		"A major upgrade has failed, and the cluster returns to its former version.")
	EventUpgradeStarted = declareEvent("upgrade.started",
		"The primary stops for a major upgrade.")
	EventUpgradeUnanalyzed = declareEvent("upgrade.unanalyzed",
		"`ANALYZE` has failed after a major upgrade.")
)

// Kinds of events about hosts and the installation.
var (
	EventCertificateCustom = declareEvent("certificate.custom",
		"A cluster's own TLS certificate needs attention.")
	EventCertificateExpires = declareEvent("certificate.expires",
		"A certificate that a host uses will soon expire.")
	EventConnectionRefused = declareEvent("connection.refused",
		"A connection between two daemons was refused.")
	EventControllerFailing = declareEvent("controller.failing",
		"A controller keeps failing.")
	EventControllerRecovered = declareEvent("controller.recovered",
		"A controller works again.")
	EventGossipRefused = declareEvent("gossip.refused",
		"A gossip message was refused.")
	EventHostClaimIgnored = declareEvent("host.claim-ignored",
		"A host declares a server policy, data center or label that no admin has approved.")
	EventHostDrained = declareEvent("host.drained",
		"A host is being drained of its instances.")
	EventHostDuplicated = declareEvent("host.duplicated",
		"Two machines report as one host.")
	EventHostOvercommitted = declareEvent("host.overcommitted",
		"A host takes an instance that it has no room for, to replace a lost one.")
	EventHostRenumbered = declareEvent("host.renumbered",
		"A host has a new address.")
	EventHostUndrained = declareEvent("host.undrained",
		"A host accepts instances again.")
	EventHostUnique = declareEvent("host.unique",
		"Only one machine reports as a host again.")
	EventKeyRotated = declareEvent("key.rotated",
		"A key or the intermediate CA of the installation is replaced.")
	EventServerJoinFailed = declareEvent("server.join_failed",
		"A host has failed to join the Raft group.")
	EventServerJoined = declareEvent("server.joined",
		"A host has joined the Raft group.")
	EventServerLeft = declareEvent("server.left",
		"A host has left the Raft group, and is now an agent.")
	EventServerRemoved = declareEvent("server.removed",
		"A host was removed from the Raft group.")
	EventSnapshotFailed = declareEvent("snapshot.failed",
		"A snapshot of the installation could not be saved.")
	EventSnapshotSaved = declareEvent("snapshot.saved",
		"Snapshots of the installation are saved, for the first time or after a failure.")
	EventRevertStore = declareEvent("revert.store",
		"The Raft servers went back in time, and have lost changes that a host had seen.")
	EventRevertDismissed = declareEvent("revert.store-dismissed",
		"An operator has dismissed the changes that a reverted store has lost.")
	EventStoreBehind = declareEvent("store.behind",
		"An instance reports a later epoch than the store has, so the store has lost updates.")
	EventStoreRecovered = declareEvent("store.recovered",
		"The Raft group was recovered from the state of one server.")
	EventStoreRestored = declareEvent("store.restored",
		"The store was restored from a snapshot.")
)

// Kinds of events about monitoring.
var (
	EventLogsExportRepeated = declareEvent("logs.export.repeated",
		"The position of a log export was lost, and the logs are sent again.")
	EventLogsExportSkipped = declareEvent("logs.export.skipped",
		"A log export has missed entries.")
	EventProblemBegan = declareEvent("problem.began",
		"A problem of a cluster, a host or the installation has begun or worsened.")
	EventProblemEnded = declareEvent("problem.ended",
		"A problem that was announced has ended.")
	EventWebhookFailing = declareEvent("webhook.failing",
		"Deliveries to a webhook keep failing.")
	EventWebhookRecovered = declareEvent("webhook.recovered",
		"Deliveries to a webhook succeed again.")
	EventWebhookTest = declareEvent("webhook.test",
		"An operator has requested a test of a webhook.")
)
