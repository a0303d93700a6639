// Package config renders the configuration files of a PostgreSQL instance, defines the parameters that pgctl
// manages, and validates user parameters. It performs no I/O.
package config

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"
)

// Database roles that pgctl creates in every cluster.
const (
	AgentRole       = "pgctl"             // superuser of the agents, over the local socket only
	RescueRole      = "pgctl_rescue"      // stands in for AgentRole while SQL has locked that one out
	QueryRole       = "pgctl_query"       // has only pg_monitor, and exists during pgctl cluster query
	ReplicationRole = "pgctl_replication" // members stream and rewind as this role, over TLS only
)

// DefaultSuperuser is the role that initdb creates, for the cluster's users. From PostgreSQL 16 on, dumps name the
// bootstrap superuser as the grantor of memberships, so they load only where it has the same name.
const DefaultSuperuser = "postgres"

// PreviousPassword is the name under which a cluster's passwords include the one that ReplicationRole had before its
// last rotation.
const PreviousPassword = ReplicationRole + "/previous"

// PasswordsIndex is the key under which a set of passwords has the store index, in decimal, as of which it is current.
const PasswordsIndex = "/index"

// PasswordsRestore is the key under which a set of passwords says which of them a restore of the store has brought
// back, as a roles.Restore in JSON. It is absent if there has been no restore, or the server is too old to tell.
const PasswordsRestore = "/restore"

// RepositoryPollInterval is how often a standby cluster looks for new WAL in a backup repository.
const RepositoryPollInterval = time.Second

// TLS holds the absolute paths of an instance's certificate, key and CA certificate.
type TLS struct {
	Cert string
	Key  string
	CA   string

	ClientCA string // for client certificates; empty means CA, which members verify each other with
	CRL      string // revocation lists for client certificates; may be empty
}

// Settings is the input of Render.
type Settings struct {
	Major     int    // PostgreSQL major version
	Instance  string // becomes cluster_name
	Listen    string // comma-separated addresses, or "*"; PostgreSQL skips those that the host lacks
	Port      int
	SocketDir string // comma-separated directories; the agent and the PAM module use the first
	TLS       TLS

	Parameters    map[string]string // user parameters; guarded names are rejected
	WALSegmentMB  int               // WAL segment size; may be 0 for sizes up to 16 MB
	PrimaryLimits map[string]int    // the primary's HotStandbyLimits; lower values are raised to match
	DefaultLocks  int               // the server's own default of LocksLimit; needed only with PrimaryLimits

	// Statements loads pg_stat_statements, unless Parameters have shared_preload_libraries.
	Statements bool
	// LZ4 compresses the page images in the WAL, unless Parameters have wal_compression.
	LZ4 bool

	// ClosedLibraries is a directory with an empty file libpqwalreceiver.so, or "".
	ClosedLibraries string

	Standby         bool   // the instance is, or will start as, a standby
	SyncNames       string // synchronous_standby_names: a result of SyncNames, or BlockCommits
	PrimaryConninfo string // empty if the instance has no upstream
	PrimarySlot     string
	RestoreCommand  string
	Archive         bool          // turns archive_mode on
	ArchiveCommand  string        // set only on the primary; while empty, unarchived WAL is retained
	KeepsWAL        bool          // there are hard links to segments, which recycling would overwrite
	ArchiveTimeout  string        // default of archive_timeout; empty means five minutes
	FastPromotion   bool          // the standby will be promoted as soon as its upstream stops
	ReplayNow       bool          // cancel conflicting queries at once (max_standby_*_delay = 0), for elections
	ReplayDelay     time.Duration // recovery_min_apply_delay; 0 for a promotable instance
	SyncSlots       bool          // synchronize the primary's failover slots while the standby is open
	HurryVacuum     bool          // wraparound is near, and nothing holds back VACUUM
	TryRules        bool          // though closed, it must fail to start if PostgreSQL rejects a line of HBA
	SlotCopies      bool          // it has logical slots that must stay usable while it is a standby
	Disks           DiskLimits
	PollInterval    time.Duration // of RestoreCommand if that is the only source of WAL; otherwise 0
	SlotWALKeep     string        // default of max_slot_wal_keep_size; 4GB if empty

	Open         bool     // admit clients; a closed instance admits only the agent and members
	Members      []string // addresses of the hosts that run, or may run, the cluster's instances
	CloneHosts   []string // addresses of other hosts that may take a base backup
	FollowerRole string   // in a standby cluster, the role as which members stream
	HBA          []string // user pg_hba.conf lines, replacing the default client lines
	AddedHBA     []string // precede those of HBA, or the default ones
	Ident        []string // user pg_ident.conf lines
	LDAPPassword bool     // lines of HBA get their bind password from LDAPFile
	SourceRanges []string // client CIDR blocks, in addition to Members and loopback

	Subscribers map[string][]string // by database: the addresses from which SubscriberRole may connect

	TokenRole  string // if set, the default client lines let its members log in with a token
	DaemonUser string // OS user that, like root, may connect as AgentRole

	Migration Migration
	Shortage  Shortage
}

// Files holds the contents of the generated configuration files.
type Files struct {
	Conf  string // postgresql.conf
	HBA   string // pg_hba.conf
	Ident string // pg_ident.conf

	Declared []string // names of the user's parameters, in lower case; ALTER SYSTEM must not override them
}

// Checksum returns a hash of all three files, excluding the pgctl.config line in which Render records it.
func (f Files) Checksum() string {
	conf, _, _ := strings.Cut(f.Conf, checksumLine)
	h := sha256.New()
	for _, text := range []string{conf, f.HBA, f.Ident} {
		fmt.Fprintf(h, "%d\n%s", len(text), text)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// Intact reports whether the files are unmodified, that is, Conf ends with their checksum.
func (f Files) Intact() bool {
	_, found, _ := strings.Cut(f.Conf, checksumLine)
	return found == quote(f.Checksum())+"\n"
}

// RecordedChecksum returns the checksum on the last line of Conf. PostgreSQL shows it as pgctl.config once it
// has loaded the file.
func (f Files) RecordedChecksum() string {
	_, found, _ := strings.Cut(f.Conf, checksumLine)
	return strings.Trim(found, "'\n")
}

const checksumLine = "pgctl.config = "
