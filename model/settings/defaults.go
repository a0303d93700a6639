package settings

// The names of the settings that pgctl up stores. Their features declare them.
const (
	BackupRepository   = "backup_repository"
	SnapshotRepository = "snapshot_repository"
	S3Role             = "s3_role"

	DefaultSourceRanges   = "defaults.source_ranges"
	DefaultVirtualIP      = "defaults.virtual_ip"
	DefaultTuningProfile  = "defaults.tuning_profile"
	DefaultMemory         = "defaults.memory"
	DefaultVerifySchedule = "defaults.verify_schedule"
)

// RolloutWaves is the name of the setting that declares the waves, for which the CLI looks.
const RolloutWaves = "rollout.waves"
