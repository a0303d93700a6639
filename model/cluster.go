package model

import (
	"slices"
	"time"
)

// Cluster is what a user has declared, in Spec, and what pgctl has assigned and recorded, in Status.
type Cluster struct {
	Name        string            `json:"name"` // unique in the installation
	Namespace   string            `json:"namespace,omitempty"`
	Team        string            `json:"team,omitempty"`
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
	Spec        ClusterSpec       `json:"spec"`

	Declined Declined `json:"-"` // only in a parsed manifest; it is not stored

	// Source is git:NAME or kubernetes:CLUSTER/NAMESPACE/NAME, or empty if the cluster was applied by hand.
	Source ManifestSource `json:"source,omitempty" readOnly:"true"`

	ID       ClusterID `json:"id,omitempty" readOnly:"true"` // assigned by the store
	Revision uint64    `json:"revision"`                     // store index of the last change, for compare-and-set
	Deleted  *Deletion `json:"deleted,omitempty"`            // non-nil while the cluster is stopped and waits to be purged

	Status Status `json:"status,omitzero" readOnly:"true"`
}

// Declined tells which fields a manifest turns off, as opposed to leaving them to the installation's defaults.
type Declined struct {
	SourceRanges bool // allowedSourceRanges is an empty list
	VirtualIP    bool // enableMasterLoadBalancer is false
	Class        bool // the class is NoClass
}

// DefaultKeep is how long the data of a deleted cluster is kept by default, and that of a replaced instance always.
const DefaultKeep = 7 * 24 * time.Hour

// Deletion marks a deleted cluster that can still be restored with "pgctl undelete".
type Deletion struct {
	At   time.Time     `json:"at"`
	Keep time.Duration `json:"keep"`           // retention period of the data directories
	Kept time.Duration `json:"kept,omitempty"` // elapsed part of Keep, measured with monotonic clocks

	DiscardWAL bool `json:"discardWAL,omitempty"` // the purge does not wait for WAL that cannot be archived
}

// ClusterSpec is the desired configuration of a cluster, as read from the spec of its manifest. Its JSON form
// is also stored beside each data directory, so the keys must remain stable.
type ClusterSpec struct {
	Version       int                 `json:"version"`   // PostgreSQL major version
	Instances     int                 `json:"instances"` // 0 stops the cluster and keeps its data
	Parameters    map[string]string   `json:"parameters,omitempty"`
	InitDB        map[string]string   `json:"initdb,omitempty"`         // initdb options, without leading dashes
	HBA           []string            `json:"hba,omitempty"`            // replaces the default pg_hba.conf client rules
	SourceRanges  []string            `json:"allowedSources,omitempty"` // CIDRs; empty allows loopback and pgctl hosts
	Users         map[string][]string `json:"users,omitempty"`          // role → flags (SUPERUSER, NOLOGIN …)
	Databases     map[string]string   `json:"databases,omitempty"`      // database → owner
	VolumeSize    string              `json:"volumeSize,omitempty"`
	Pool          string              `json:"pool,omitempty"`    // storage pool of new instances; empty: data_dir
	AutoGrow      AutoGrow            `json:"autoGrow,omitzero"` // of the data volume
	WALVolume     Volume              `json:"walVolume,omitzero"`
	Resources     Resources           `json:"resources,omitzero"`
	Durability    Durability          `json:"durability"`
	Placement     Placement           `json:"placement"`
	Tags          map[string]Tags     `json:"tags,omitempty"` // keyed by instance name
	Backup        Backup              `json:"backup,omitzero"`
	LogicalBackup LogicalBackup       `json:"logicalBackup,omitzero"`
	Clone         Clone               `json:"clone,omitzero"`
	Standby       Standby             `json:"standby,omitzero"`
	Import        Import              `json:"import,omitzero"`

	Port            int      `json:"port,omitempty"`            // of PostgreSQL; 0: the store allocates one
	PatroniPort     int      `json:"patroniPort,omitempty"`     // of the API that answers like Patroni's
	ListenAddresses []string `json:"listenAddresses,omitempty"` // further ones; a host uses those that it has
	SocketDirs      []string `json:"socketDirs,omitempty"`      // further directories for the Unix socket
	// PatroniAddresses replaces ListenAddresses for the API that answers like Patroni's, unless it is empty.
	PatroniAddresses []string `json:"patroniAddresses,omitempty"`

	// WALDirectory is a path on each host, which takes the place of a pool for the WAL of new instances.
	WALDirectory string `json:"walDirectory,omitempty"`
	// RunAsPostgres keeps a new cluster from getting an OS user of its own.
	RunAsPostgres bool `json:"runAsPostgres,omitempty"`

	OnlineUpgrade bool `json:"onlineUpgrade,omitempty"` // major upgrades use logical replication instead of pg_upgrade

	PreparedDatabases map[string]PreparedDatabase `json:"preparedDatabases,omitempty"`
	Slots             map[string]Slot             `json:"slots,omitempty"` // permanent replication slots

	DatabaseOptions map[string]DatabaseOptions `json:"databaseOptions,omitempty"` // of declared databases, by name
	RoleOptions     map[string]RoleOptions     `json:"roleOptions,omitempty"`     // of declared roles, by name

	Publications  map[string]Publication  `json:"publications,omitempty"`
	Subscriptions map[string]Subscription `json:"subscriptions,omitempty"`

	MaintenanceWindows []string `json:"maintenanceWindows,omitempty"` // in UTC, such as Sat:23:00-02:00

	TLS      TLS      `json:"tls,omitzero"`
	Rotation Rotation `json:"rotation,omitzero"`

	Ident          []string `json:"ident,omitempty"`      // lines of pg_ident.conf
	LDAPSecret     string   `json:"ldapSecret,omitempty"` // has the bind password
	HostTLS        HostTLS  `json:"hostTLS,omitzero"`
	ArchiveCommand string   `json:"archiveCommand,omitempty"` // the team's own, which runs beside pgctl's

	// DeletionProtection refuses the deletion of the cluster, a restore in place, and the pruning of its backups.
	DeletionProtection bool `json:"deletionProtection,omitempty"`

	TuningProfile string `json:"tuningProfile,omitempty" enum:"oltp,olap,mixed"` // empty: no parameters are derived

	// ExtensionWorkers begins as stopped in a clone. If a change omits it, the cluster keeps its value.
	ExtensionWorkers ExtensionWorkers `json:"extensionWorkers,omitempty"`

	// Class names the class whose values are in this spec; see Status.Inherited. If a change omits it, it stays.
	Class string `json:"class,omitempty" level:"2"`
	// AddedHBA has lines of pg_hba.conf that precede those of HBA, or the default ones.
	AddedHBA []string `json:"addedHBA,omitempty" level:"2"`

	// DisposableUnloggedTables lets planned work empty unlogged tables, as if there were none.
	DisposableUnloggedTables bool `json:"disposableUnloggedTables,omitempty" level:"2"`

	Pooler Pooler `json:"pooler,omitzero"`
	// VirtualIPs has a key for each service that gets one virtual IP per subnet. The value lists fixed addresses,
	// which are used instead of a pool's in their subnets.
	VirtualIPs map[Service][]string `json:"virtualIPs,omitempty"`
}

// HostTLS has the paths of TLS files that exist on each host of a cluster.
type HostTLS struct {
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"`
	CA   string `json:"ca,omitempty"`
	CRL  string `json:"crl,omitempty"`
}

// Resources are what each instance reserves on its host, and its cgroup limits. A limit of zero means unlimited.
type Resources struct {
	CPURequest  int64 `json:"cpuRequest,omitempty"`  // millicores; sets the CPU weight under contention
	CPULimit    int64 `json:"cpuLimit,omitempty"`    // millicores
	MemoryLimit int64 `json:"memoryLimit,omitempty"` // bytes

	MemoryRequest int64 `json:"memoryRequest,omitempty"` // bytes; affects only placement and tuning
}

// Placement restricts the hosts on which instances may run.
type Placement struct {
	DataCenters []string          `json:"dataCenters,omitempty"`
	HostLabels  map[string]string `json:"hostLabels,omitempty"`

	// PrimaryDataCenter is where the primary should be, if possible.
	PrimaryDataCenter string `json:"primaryDataCenter,omitempty"`

	// KeepLostInstances makes the cluster wait for a lost host instead of rebuilding its instance elsewhere.
	KeepLostInstances bool `json:"keepLostInstances,omitempty"`
}

// Allows reports whether instances may run in dataCenter.
func (p Placement) Allows(dataCenter string) bool {
	return len(p.DataCenters) == 0 || slices.Contains(p.DataCenters, dataCenter)
}

// Instance assigns one PostgreSQL instance of a cluster to a host. Incarnation identifies its data directory;
// a directory of any other incarnation is moved aside and never used.
type Instance struct {
	Name           string       `json:"name"` // CLUSTER-N
	Cluster        string       `json:"cluster"`
	Ordinal        int          `json:"ordinal"`
	Host           string       `json:"host"`
	Incarnation    Incarnation  `json:"incarnation"`
	Desired        DesiredState `json:"desired"`
	Restart        uint64       `json:"restart,omitempty"`        // incremented to make the agent restart PostgreSQL
	PendingRestart RestartMode  `json:"pendingRestart,omitempty"` // requested restart that has not begun
	Reinit         bool         `json:"reinit,omitempty"`         // reinitialize once it has left the sync rule
	Revision       uint64       `json:"revision"`

	MoveTo string  `json:"moveTo,omitempty"` // host of the instance that replaces it
	Lost   bool    `json:"lost,omitempty"`   // it is being replaced because its host is lost
	Pool   *string `json:"pool,omitempty"`   // ClusterSpec.Pool when it was placed; nil if that has not changed since

	// Inherits names the entry of spec.pgctl.instances that it took over from the instance that it replaced.
	Inherits string `json:"inherits,omitempty" level:"2"`

	// Added is when the store added this incarnation to a cluster that was already serving, or zero.
	Added time.Time `json:"added,omitzero"`

	Scrub *Scrub `json:"scrub,omitempty"` // it may concern an earlier incarnation; see LastScrub
}

// DesiredState is the state to which the agent brings an instance.
type DesiredState string

// Desired states.
const (
	DesiredRunning DesiredState = "running"
	DesiredStopped DesiredState = "stopped" // scaled to zero or deleted; the data is kept
	DesiredRemoved DesiredState = "removed" // the data is moved aside until the retention period ends
)

// Secret is the password of a PostgreSQL role, encrypted with a key that only Raft servers hold.
type Secret struct {
	Cluster    string `json:"cluster"`
	User       string `json:"user"`
	Ciphertext []byte `json:"ciphertext"`
	Revision   uint64 `json:"revision"`

	Since time.Time `json:"since,omitzero"` // when pgctl set it, or else when scheduled rotation first saw it
}
