package model

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Repository is where base backups and WAL are kept.
type Repository struct {
	URL      string `json:"url,omitempty"`      // an absolute path that all hosts share, or s3://BUCKET[/PREFIX]
	Endpoint string `json:"endpoint,omitempty"` // URL of an S3 service other than AWS
	Region   string `json:"region,omitempty"`
	CA       string `json:"ca,omitempty"` // PEM certificates that verify Endpoint, instead of the host's
	// These name secrets of the cluster's team.
	CredentialsSecret string `json:"credentialsSecret,omitempty"`
	EncryptionSecret  string `json:"encryptionSecret,omitempty"`
	// AcceptUnencrypted keeps what was written before EncryptionSecret was set readable. Meanwhile, write access to
	// the repository decides what a restore returns.
	AcceptUnencrypted bool `json:"acceptUnencrypted,omitempty"`

	// FormerKeys are the secrets of the cluster's former teams, whose keys read what it has written there. No spec has
	// them. An earlier series from before a change of team has no other keys.
	FormerKeys SecretRefs `json:"formerKeys,omitempty" level:"2"`
	// FormerCredentials replaces CredentialsSecret in an earlier series whose place only a former team has used.
	FormerCredentials SecretRef `json:"formerCredentials,omitzero" level:"2"`
}

// NoRepository is the Repository.URL with which a cluster declines the installation's default.
const NoRepository = "none"

// Backup configures the backups of a cluster. The zero value disables them.
type Backup struct {
	Repository     Repository `json:"repository"`
	Schedule       string     `json:"schedule,omitempty"`       // cron expression; empty: daily
	VerifySchedule string     `json:"verifySchedule,omitempty"` // cron expression; empty: no scheduled drills
	Keep           int        `json:"keep,omitempty"`           // least number of backups to keep
	KeepDays       int        `json:"keepDays,omitempty"`       // least length of the recovery window
	// One backup of each month stays for KeepMonthly months after the end of that month, and likewise for years.
	KeepMonthly int `json:"keepMonthly,omitempty"`
	KeepYearly  int `json:"keepYearly,omitempty"`
	// MaxDataLoss is the time within which a commit must reach the repository; 0 means one minute.
	MaxDataLoss time.Duration `json:"maxDataLoss,omitempty"`
	// MaxRestoreTime is how long a restore of the latest data from the first repository may take. With 0, extra
	// backups only keep the replay of WAL from taking longer than the data.
	MaxRestoreTime time.Duration `json:"maxRestoreTime,omitempty"`
	// The bytes per second that a base backup may read and store, in the syntax of ParseSize; empty means no limit.
	MaxReadRate   string `json:"maxReadRate,omitempty"`
	MaxUploadRate string `json:"maxUploadRate,omitempty"`
	// KeepWriting lets a primary give up WAL that it cannot archive, instead of refusing writes when a disk is full.
	KeepWriting bool `json:"keepWriting,omitempty"`

	Second SecondBackup `json:"second,omitzero"`
}

// DataLossLimit returns MaxDataLoss or its default.
func (b Backup) DataLossLimit() time.Duration { return cmp.Or(b.MaxDataLoss, time.Minute) }

// ArchiveTimeout returns how long a commit may stay in the current WAL segment, in whole seconds. The rest of
// DataLossLimit is for archiving and checking the segment.
func (b Backup) ArchiveTimeout() time.Duration {
	return (b.DataLossLimit() * 2 / 3).Truncate(time.Second)
}

// Enabled reports whether the cluster has a repository.
func (b Backup) Enabled() bool { return b.Repository.URL != "" && b.Repository.URL != NoRepository }

// ArchivesWAL reports whether the primary archives WAL, which takes a backup repository.
func (s ClusterSpec) ArchivesWAL() bool { return s.Backup.Enabled() }

// ArchiveCommandField is the path of ClusterSpec.ArchiveCommand in a manifest.
const ArchiveCommandField = "spec.pgctl.archiveCommand"

// ArchiveMode reports whether archive_mode is on, for a backup repository or for the team's archive command.
func (s ClusterSpec) ArchiveMode() bool { return s.ArchivesWAL() || s.ArchiveCommand != "" }

// Clone asks for a new cluster to be restored from the backups of another. Only Expires affects an existing cluster.
type Clone struct {
	Cluster string `json:"cluster,omitempty"`
	UID     string `json:"uid,omitempty"` // selects one of the clusters that have had this name; see RepositoryPath
	// The recovery target. If neither is set, all archived WAL is replayed.
	Time time.Time `json:"time,omitzero"`
	LSN  LSN       `json:"lsn,omitempty"`
	// Timeline, if set, requires that a commit record begins at LSN on it. Together they are the ID of a change.
	Timeline Timeline `json:"timeline,omitempty"`

	Backup string `json:"backup,omitempty"` // ID of the base backup to begin with; by default, pgctl chooses
	// Salvage leaves the pages empty whose blocks are lost, if no intact backup reaches the target.
	Salvage bool `json:"salvage,omitempty"`

	// Instance names a running instance of Cluster. The clone gets all WAL that it has, and nothing from elsewhere.
	Instance string `json:"instance,omitempty"`

	Thin    bool          `json:"thin,omitempty"`    // share the blocks of a running instance, by reflink
	Expires time.Duration `json:"expires,omitempty"` // the copy is deleted this long after its creation; 0: never
	Mask    string        `json:"mask,omitempty"`    // a psql script that runs in the copy before it opens
	// MaskUser is the role with whose rights Mask runs; see [ClusterSpec.MaskUser].
	MaskUser string `json:"maskUser,omitempty"`
	// KeepOldRows leaves the rows that Mask has replaced in the files of a thin clone, which then shares more blocks.
	KeepOldRows bool `json:"keepOldRows,omitempty" level:"2"`
	// Refresh says in cron syntax when the copy gets the present data of Cluster.
	Refresh string `json:"refresh,omitempty" level:"2"`
}

// MaskDatabase returns the database in which the mask of a clone begins: the only declared one, or else postgres.
func (s *ClusterSpec) MaskDatabase() string {
	if declared := slices.Collect(maps.Keys(s.AllDatabases())); len(declared) == 1 {
		return declared[0]
	}
	return "postgres"
}

// MaskUser returns the role with whose rights the mask of a clone runs, and with it the code of the tables that it
// changes. By default that is the owner of the declared databases. It returns "" if those have no single owner.
func (s *ClusterSpec) MaskUser() string {
	owners := slices.Compact(slices.Sorted(maps.Values(s.AllDatabases())))
	if s.Clone.MaskUser == "" && len(owners) == 1 {
		return owners[0]
	}
	return s.Clone.MaskUser
}

// HasTarget reports whether recovery ends at a given time or LSN.
func (c Clone) HasTarget() bool { return !c.Time.IsZero() || c.LSN != 0 }

// Origin records from where a cluster is restored. It is fixed when the clone is created or the restore is requested.
type Origin struct {
	ID         string     `json:"id"` // random; see RepositoryPath
	Clone      Clone      `json:"clone"`
	Repository Repository `json:"repository"`
	Team       string     `json:"team,omitempty"` // owner of the repository's secrets
	Live       bool       `json:"live,omitempty"` // the running source is copied instead

	Host string `json:"host,omitempty"` // on which a thin clone is made

	Incarnation Incarnation `json:"incarnation,omitempty"` // that of Clone.Instance when the clone was requested

	// Fallback is the other repository of the source, which is tried if Repository fails or lacks WAL.
	Fallback Repository `json:"fallback,omitzero"`
	// These are the IDs of the backups that the plan chose in the two. Without the second, Fallback only provides WAL.
	Backup         string `json:"backup,omitempty"`
	FallbackBackup string `json:"fallbackBackup,omitempty"`

	Passwords  string `json:"passwords,omitempty"`  // the cluster whose passwords a standby cluster shares
	SourcePort int    `json:"sourcePort,omitempty"` // of the source of a standby cluster; 0 if unknown

	// Archived is how far the source's archive was known to reach. A repository that ends earlier fails the restore.
	Archived RecoveryPoint `json:"archived,omitzero"`

	// LacksStandbys is true if a restore in place has too few standbys for its sync rule, for want of hosts or room.
	LacksStandbys bool `json:"lacksStandbys,omitempty"`

	// These tell whose files the restore may read in a repository that is a directory.
	SourceUser *OSUser `json:"sourceUser,omitempty"` // that of a source in this installation
	External   bool    `json:"external,omitempty"`   // the source is unknown; only callers without a team can ask for it
}

// UID returns what tells the cluster from others of the same name, given its system identifier. That alone would not
// do for clones, which inherit it.
func (c *Cluster) UID(systemID string) string { return c.Status.Data.uid(systemID) }

func (d *Data) uid(systemID string) string {
	if d.Origin != nil {
		return systemID + "-" + d.Origin.ID
	}
	if d.Adoption != "" {
		return systemID + "-" + d.Adoption
	}
	return systemID
}

// RepositoryPath returns the cluster's directory in a repository or WAL archive.
func (c *Cluster) RepositoryPath(systemID string) string {
	return BaseName(c.Name) + "/" + c.UID(systemID)
}

// BaseBackup describes a complete base backup whose WAL has been archived.
type BaseBackup struct {
	ID       string    `json:"id"` // start time in UTC, such as 20261225T010000Z
	Instance string    `json:"instance"`
	Version  string    `json:"version"` // server_version
	Timeline Timeline  `json:"timeline"`
	Start    LSN       `json:"start"`
	End      LSN       `json:"end"` // on Timeline
	Finished time.Time `json:"finished"`
	Size     int64     `json:"size"`   // in bytes
	Stored   int64     `json:"stored"` // bytes that it has added to the repository, after compression
	// Read is the bytes that it has read from the instance. It has inherited the others from the backup before.
	Read int64 `json:"read,omitempty"`
	// FullReadReason says why it could inherit nothing, such as "there is no earlier backup".
	FullReadReason string `json:"fullReadReason,omitempty"`
	// Damage describes pages that were already invalid in the instance. No undamaged one was available.
	Damage string `json:"damage,omitempty"`
	// Sources are the data directories that were read since the last backup that read everything, including Instance's.
	Sources []BlockSource `json:"sources,omitempty"`
	// Suspicion is set for good once a fault is found in one of those. Judge decides whether it counts.
	Suspicion Suspicion `json:"suspicion,omitzero"`

	// Keep exempts the backup from expiry. Once the retention has passed it, it is Detached: only its own WAL remains, so
	// it is in no recovery window, and is restored by its ID, to its end.
	Keep     bool `json:"keep,omitempty"`
	Detached bool `json:"detached,omitempty"`
	// Extra is true if it was taken to keep restores short; see Backup.MaxRestoreTime. It then displaces no other backup.
	Extra bool `json:"extra,omitempty"`

	// Unusable is why the last check of the repository found that the backup cannot be restored.
	Unusable string `json:"unusable,omitempty"`
	BadFile  string `json:"badFile,omitempty"` // the file that could not be read, if that is the reason
	// RestoreFailed is when a restore or drill last found a file of the backup missing or damaged.
	RestoreFailed time.Time `json:"restoreFailed,omitzero"`
	// Checked is what the last drill or failed restore found in the restored data. Unusable takes precedence.
	Checked Verdict `json:"checked,omitzero"`

	// Key is the public age key that was found to suffice for the backup, its first WAL and its timeline's history.
	Key string `json:"key,omitempty"`
}

// Verdict returns what all checks have found out about the backup. A bad one counts for no recovery window and no
// retention, and is restored only by its ID. A verdict on its files has no time, and ends with their repair.
func (b BaseBackup) Verdict() Verdict {
	if b.Unusable != "" {
		return Verdict{Reason: b.Unusable}
	}
	return b.Checked
}

// LongTerm says why and how long a backup stays as that of its month or year. The later WAL expires as usual.
type LongTerm struct {
	Rule  string    `json:"rule"` // monthly or yearly
	Until time.Time `json:"until"`
}

// Hold is a backup that stays although the retention has passed it.
type Hold struct {
	Backup string `json:"backup"`        // ID
	WAL    bool   `json:"wal,omitempty"` // all later WAL stays too
	Reason string `json:"reason"`        // such as "shop-test is being restored from it"
}

// String says what is kept, and why.
func (h Hold) String() string {
	if h.WAL {
		return "backup " + h.Backup + " and the later WAL are held beyond the retention: " + h.Reason
	}
	return "backup " + h.Backup + " is held beyond the retention: " + h.Reason
}

// WindowStart returns the first whole second to which the backup can be restored.
func (b BaseBackup) WindowStart() time.Time { return b.Finished.Truncate(time.Second).Add(time.Second) }

// BackupOutcome is how a backup, drill, dump or deletion of a backup has ended.
type BackupOutcome struct {
	Instance string    `json:"instance,omitempty"` // whose host did the work
	Finished time.Time `json:"finished"`           // or when a later one was canceled; schedules count from here
	Seconds  float64   `json:"seconds,omitempty"`  // that it took to succeed
	Error    string    `json:"error,omitempty"`
	Failures int       `json:"failures,omitempty"` // in a row
	Retry    time.Time `json:"retry,omitzero"`     // when the work is due again, whatever its schedule says
	// Regular is set for an extra backup, to Finished of the last other one. The schedule then counts from there.
	Regular time.Time `json:"regular,omitzero"`
	// Reasons are those of the error.
	Reasons []ErrorReason `json:"reasons,omitempty"`
	// Findings is what a drill that has failed has found wrong in the repository.
	Findings RestoreFindings `json:"findings,omitzero"`
}

// Duration returns Seconds as a duration.
func (o BackupOutcome) Duration() time.Duration {
	return time.Duration(o.Seconds * float64(time.Second))
}

// MaxListedBackups keeps a BackupState well below the size of a Raft entry. Older backups remain in the repository.
const MaxListedBackups = 1500

// BackupState is what the store knows about a cluster's backups in one repository, which has the authoritative list.
type BackupState struct {
	Revision uint64       `json:"revision"`                         // store index of the last change, for compare-and-set
	Backups  []BaseBackup `json:"backups,omitempty" output:"items"` // oldest first
	Dumps    []Dump       `json:"dumps,omitempty"`                  // logical backups, oldest first
	Holds    []Hold       `json:"holds,omitempty"`                  // oldest first

	Gaps     []ArchiveGap   `json:"gaps,omitempty"`    // oldest first
	Unused   []UnusedPeriod `json:"unused,omitempty"`  // oldest first
	Archived RecoveryPoint  `json:"archived,omitzero"` // how far the archive is known to reach
	Files    FileChecks     `json:"files,omitzero"`    // the verdicts on packs and other files
	Faults   []SourceFault  `json:"faults,omitempty"`  // the last few, oldest first

	// FormerKeys is Repository.FormerKeys of the series, until nothing in it needs them.
	FormerKeys SecretRefs `json:"formerKeys,omitempty" level:"2"`

	// Foreign is what a second writer has left in the series. No backup is taken or deleted until that is set aside.
	Foreign  *ForeignWAL      `json:"foreign,omitempty"`
	SetAside *SetAsideRequest `json:"setAside,omitempty"`
	// Rediscovered is where the WAL ended when the lists were last read anew, because the hosts had gone back in time.
	Rediscovered Position `json:"rediscovered,omitzero"`

	Last     map[OperationKind]BackupOutcome `json:"last,omitempty"`     // of each kind of operation on backups
	Verified *BackupOutcome                  `json:"verified,omitempty"` // the last drill that passed
	Relisted OperationID                     `json:"relisted,omitempty"` // the canceled one that the lists reflect
	// ExpiryError is why the expired backups could not be deleted after the last backup.
	ExpiryError string `json:"expiryError,omitempty"`

	Timing  RestoreTiming `json:"timing,omitzero"`  // what drills have measured
	Written WALTally      `json:"written,omitzero"` // as of the last change of Archived

	// The primary archives its current segment when FlushWanted exceeds Flushed. Both are store indexes: all commits
	// that preceded the index Flushed are in the repository, and Archived includes them.
	FlushWanted uint64 `json:"flushWanted,omitempty"`
	Flushed     uint64 `json:"flushed,omitempty"`

	// Stopped is the revision of the primary's instance at the last stop whose WAL is all archived.
	Stopped uint64 `json:"stopped,omitempty"`
}

// WithLast returns s with another last outcome of a kind. It does not modify s.
func (s BackupState) WithLast(kind OperationKind, outcome BackupOutcome) BackupState {
	last := map[OperationKind]BackupOutcome{}
	maps.Copy(last, s.Last)
	last[kind] = outcome
	s.Last = last
	return s
}
