package api

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// Clusters is the response to GET /v1/clusters.
type Clusters struct {
	Meta
	Clusters []ClusterSummary `json:"clusters"` // sorted by name
}

// ClusterSummary is an entry of the cluster list.
type ClusterSummary struct {
	Name      string   `json:"name"`
	Team      string   `json:"team,omitempty"`
	Class     string   `json:"class,omitempty"`
	Version   int      `json:"version"`
	Instances int      `json:"instances"` // desired number
	Port      int      `json:"port"`
	Primary   string   `json:"primary,omitempty"` // instance name; empty during an election
	Health    Level    `json:"health"`
	Summary   string   `json:"summary"` // one sentence
	Hosts     []string `json:"hosts"`   // sorted
	Deleted   bool     `json:"deleted,omitempty"`

	Labels map[string]string `json:"labels,omitempty"`

	// Releases are those of PostgreSQL that the instances run, such as "15.18", sorted and without duplicates.
	Releases []string `json:"releases,omitempty"`

	LastBackup time.Time `json:"lastBackup,omitzero"` // end of the newest base backup; absent if there is none
	// RestorableUntil is the latest time to which the cluster can be restored; absent if there is none.
	RestorableUntil time.Time `json:"restorableUntil,omitzero"`
	// SizeBytes is the use of the primary's data volume, and LagBytes the WAL that the standby furthest behind has not
	// replayed. Each is absent if it is unknown.
	SizeBytes *int64 `json:"sizeBytes,omitempty"`
	LagBytes  *int64 `json:"lagBytes,omitempty"`

	Source model.ManifestSource `json:"source,omitempty"`
}

// ClusterDetail is the response to GET and PUT /v1/clusters/{name}.
type ClusterDetail struct {
	Meta
	Cluster    model.Cluster     `json:"cluster"`
	Leadership *model.Leadership `json:"leadership,omitempty"`
	Instances  []InstanceDetail  `json:"instances"` // by ordinal
	Manifest   string            `json:"manifest"`  // the spec as YAML

	// WALAtRisk describes WAL that is not archived, and that stopping the cluster would not archive either.
	WALAtRisk string `json:"walAtRisk,omitempty"`
}

// OpenPrimary returns the name of the primary or standby leader if a heartbeat of the last second shows it as open.
func (d ClusterDetail) OpenPrimary() string {
	l := d.Leadership
	if l == nil || !l.Phase.Stable() {
		return ""
	}

	for _, i := range d.Instances {
		open := i.Live != nil && i.Live.Open && i.Live.AgeMs < 1000
		if open && i.Incarnation == l.Primary && (i.Live.Role == RolePrimary || l.Phase == model.Following) {
			return i.Name
		}
	}
	return ""
}

// InstanceDetail is an instance with its last reported status.
type InstanceDetail struct {
	model.Instance
	DataCenter string      `json:"dataCenter,omitempty"`
	Live       *LiveStatus `json:"live,omitempty"` // nil if no heartbeat was received
}

// ChangeResult is the response to a write that returns no resource. Its Index is that of the change.
type ChangeResult struct {
	Meta
	// Changed is false if the requested state already held. In a dry run it tells whether there would be a change.
	Changed bool   `json:"changed"`
	Message string `json:"message"`
	// Plan has, in a dry run, what the caller cannot tell from its request, such as which standby would be promoted.
	Plan []string `json:"plan,omitempty"`
	// Successor is, in the dry run of a switchover or failover, the instance that would take over, if that is known.
	Successor string `json:"successor,omitempty"`
	// Unlogged has, in the dry run of a switchover, the tables that it would empty.
	Unlogged model.UnloggedTables `json:"unlogged,omitzero"`
	// HostsInUse are the hosts that a revocation with ?cascade=true has left alone, because they have instances or
	// are Raft servers.
	HostsInUse []string `json:"hostsInUse,omitempty"`
	// Staying has, for a drain, the clusters whose instance cannot leave the host, each with the reason. The room that
	// the drain's other moves need is taken into account.
	Staying map[string]string `json:"staying,omitempty"`

	Operation model.OperationID `json:"operation,omitempty"` // that carries out the change, if there is one
}

// Shortfalls implements model.Result.
func (r ChangeResult) Shortfalls() (all []model.Shortfall) {
	for _, host := range r.HostsInUse {
		all = append(all, model.Shortf(model.ShortMissing, "host %s keeps its access, because it is in use", host).
			WithHint("run pgctl host drain %s, stop its daemon, and run pgctl host remove %[1]s", host))
	}
	return all
}

// ApplyResult is the response to POST /v1/apply.
type ApplyResult struct {
	Meta
	DryRun   bool          `json:"dryRun"`
	Clusters []ClusterPlan `json:"clusters"` // in the order of the manifest
}

// ClusterPlan describes the effect of a manifest on one cluster.
type ClusterPlan struct {
	Name     string   `json:"name"`
	Action   Action   `json:"action"`
	Changes  []Change `json:"changes,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	Lockouts []string `json:"lockouts,omitempty"` // those of the warnings that name clients which lose access
	Revision uint64   `json:"revision,omitempty"` // new revision; the current one in a dry run
	// Recreates lists the lost objects that this request creates again, empty. Changes has them too.
	Recreates []model.LostObject `json:"recreates,omitempty"`
	// Drift lists where the instances differ from the stored spec, which Changes are relative to.
	Drift []string `json:"drift,omitempty"`
	// MissingSecrets must be created before the manifest can be applied. Only a dry run lists them instead of failing.
	MissingSecrets []MissingSecret `json:"missingSecrets,omitempty"`
	// Wait is set if a restart that these or earlier changes require waits for the maintenance window.
	Wait *model.Wait `json:"wait,omitempty"`
	// NewHosts are the hosts that would get the new instances now, sorted. A plan does not reserve them.
	NewHosts []string `json:"newHosts,omitempty"`
	DNSName  string   `json:"dnsName,omitempty"` // of the primary, whether or not a zone is configured
}

// ReloadOnly reports whether the plan changes a cluster in ways that need no more than SQL or a reload.
func (p ClusterPlan) ReloadOnly() bool {
	return p.Action == ActionChange && !slices.ContainsFunc(p.Changes, Change.needsMoreThanReload)
}

// Converted is the response to POST /v1/convert.
type Converted struct {
	Document json.RawMessage `json:"document"`           // a manifest
	Warnings []string        `json:"warnings,omitempty"` // about fields that were changed or left out
}

// Action tells whether applying a manifest creates or changes a cluster.
type Action string

// Values of Action.
const (
	ActionCreate Action = "create"
	ActionChange Action = "change"
	ActionNone   Action = "none" // the cluster already matches the manifest
)

// Change is one difference between the stored spec and a manifest.
type Change struct {
	Path   string `json:"path"` // such as "spec.postgresql.parameters.work_mem"
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
	Effect Effect `json:"effect"`
	Reason string `json:"reason,omitempty"` // explains an effect that is not obvious
}

func (c Change) needsMoreThanReload() bool {
	switch c.Effect {
	case EffectNone, EffectReload, EffectSQL, EffectArchive:
		return false
	default:
		// People set strict: false because the standbys are lost, so its effect must not wait for their return.
		return c.Path != model.StrictField || c.To != "false"
	}
}

// Effect is the operation needed to carry out a Change.
type Effect string

// Values of Effect.
const (
	EffectNone       Effect = "none" // the value is only stored
	EffectCreate     Effect = "create"
	EffectReload     Effect = "reload"    // configuration reload; sessions are unaffected
	EffectSQL        Effect = "sql"       // roles and databases are created or altered
	EffectEndpoints  Effect = "endpoints" // poolers or virtual IPs change
	EffectSyncRule   Effect = "sync rule" // synchronous_standby_names changes
	EffectAdd        Effect = "add instance"
	EffectStart      Effect = "start"           // the cluster had 0 instances
	EffectRestart    Effect = "restart"         // standbys one by one, then a switchover
	EffectRemove     Effect = "remove instance" // preceded by a switchover if it is the primary
	EffectStop       Effect = "stop"            // the cluster stops
	EffectDisconnect Effect = "disconnect"      // clients of a pooler or virtual IP lose their connections
	EffectLimit      Effect = "limit memory"    // PostgreSQL is killed if it exceeds the limit
	EffectPromote    Effect = "promote"         // a standby cluster stops following its source and accepts writes
	EffectTeam       Effect = "change team"     // the former team's tokens lose access
	EffectUpgrade    Effect = "major upgrade"   // after a rehearsal, the cluster is stopped and converted
	EffectArchive    Effect = "leave archive"   // the recovery window is interrupted until the next base backup
)

// Disruptive reports whether the effect can disconnect clients, lock them out, or interrupt the recovery window. The
// CLI asks for confirmation of such changes.
func (e Effect) Disruptive() bool {
	return e == EffectRestart || e == EffectRemove || e == EffectStop || e == EffectLimit || e == EffectDisconnect ||
		e == EffectTeam || e == EffectPromote || e == EffectUpgrade || e == EffectArchive
}

// PromotionRequest is the body of POST /v1/clusters/{name}/switchover and /failover.
type PromotionRequest struct {
	To            string `json:"to,omitempty"`            // instance name; a switchover defaults to the best standby
	AllowDataLoss bool   `json:"allowDataLoss,omitempty"` // failover only

	// OldPrimaryIsDead is the operator's assertion that the old primary is no longer running. Failover only.
	OldPrimaryIsDead bool `json:"oldPrimaryIsDead,omitempty"`
	// AllowSlotLoss allows a switchover to a standby that lacks logical slots. A failover never waits for them.
	AllowSlotLoss bool `json:"allowSlotLoss,omitempty"`
	// AllowCollationChange allows a switchover to a standby with other collation versions whose indexes are unchecked,
	// or whose unique indexes could admit duplicates until they are rebuilt. A failover never waits for a check.
	AllowCollationChange bool `json:"allowCollationChange,omitempty"`
	// KeepUnlogged refuses a switchover that may empty unlogged tables with rows.
	KeepUnlogged bool `json:"keepUnlogged,omitempty"`
	// Reboot says that the switchover precedes a reboot of the primary's host. The history gives that as its cause.
	Reboot bool `json:"reboot,omitempty"`
	// Now allows a switchover outside the maintenance window. A failover never waits for one.
	Now bool `json:"now,omitempty"`
}

// Password is the response to GET and POST /v1/clusters/{name}/users/{user}/password.
type Password struct {
	Meta
	Cluster  string `json:"cluster"`
	User     string `json:"user"`
	Password string `json:"password"`          // empty in a dry run
	Warning  string `json:"warning,omitempty"` // why PostgreSQL may not accept the password
	// NewerLogin is the user name that a rotation has added for the role, and that applications should change to.
	NewerLogin string `json:"newerLogin,omitempty"`

	Operation model.OperationID `json:"operation,omitempty"` // after a rotation: it ends when the password is in effect
}

// Hosts is the response to GET /v1/hosts.
type Hosts struct {
	Meta
	Hosts []HostDetail `json:"hosts"` // sorted by name
	// LevelInUse is absent while it is 1. No host can run a version of pgctl with a lower level.
	LevelInUse *model.StoreLevel `json:"levelInUse,omitempty"`
}

// HostDetail is a host with the names of its instances and its state.
type HostDetail struct {
	model.Host
	Instances      []string        `json:"instances,omitempty"`      // sorted
	State          model.HostState `json:"state,omitempty"`          // absent if no heartbeat was received
	HeartbeatAgeMs *int64          `json:"heartbeatAgeMs,omitempty"` // nil if no heartbeat was received
	// DiskFaults lists the disks that have stalled or failed, as the host last reported.
	DiskFaults model.DiskFaults `json:"diskFaults,omitempty"`
	// VirtualIPs is true if a pool of virtual IPs is in one of its subnets.
	VirtualIPs bool `json:"virtualIPs,omitempty"`
	// Approved is what an admin has approved. The host may have chosen less.
	Approved *model.HostTraits `json:"approved,omitempty"`
}

// Servers is the response to GET /v1/servers.
type Servers struct {
	Meta
	Servers []Server `json:"servers" output:"items"`
	Change  string   `json:"change,omitempty"` // membership change that is pending or in progress
	Stuck   bool     `json:"stuck,omitempty"`  // Change needs another host
	Advice  string   `json:"advice,omitempty"` // how to improve fault tolerance
	// DetectionTimeoutMs is how long the responding server waits for the Raft leader before it starts an
	// election. It grows with the longest round-trip time.
	DetectionTimeoutMs int64 `json:"detectionTimeoutMs,omitempty"`
}

// Server is a member of the Raft group, as seen by the responding daemon.
type Server struct {
	Name          string `json:"name"`
	DataCenter    string `json:"dataCenter,omitempty"`
	Address       string `json:"address"`
	Role          string `json:"role" enum:"leader,follower,joining"` // joining: not yet a voter
	Index         uint64 `json:"index,omitempty"`                     // last index it is known to have
	LastContactMs *int64 `json:"lastContactMs,omitempty"`
	// RoundTripUs is the round-trip time from the responding server, in microseconds.
	RoundTripUs int64 `json:"roundTripUs,omitempty"`
	// DiskFault is set while the disk of its Raft log or of its data_dir has stalled or failed.
	DiskFault model.DiskFault `json:"diskFault,omitzero"`
}

// RecoverRequest is the body of POST /v1/servers/{name}/recover.
type RecoverRequest struct {
	Lost []string `json:"lost"` // must name all other servers, which are removed permanently
}

// Events is the response to GET /v1/events. With ?follow=true the response is one model.Event per line
// instead.
type Events struct {
	Meta
	Events []model.Event `json:"events"` // oldest first
	// Omitted counts the events that the limit has left out: later ones with ?after=, and otherwise earlier ones.
	Omitted int `json:"omitted,omitempty"`
}

// Setting is the response to GET and PUT /v1/settings/{key}.
type Setting struct {
	Meta
	Key      string          `json:"key"`
	Value    json.RawMessage `json:"value"`
	Revision uint64          `json:"revision"` // pass as ?revision= for a conditional PUT
	// Changed is true if a PUT has stored another value or, in a dry run, would.
	Changed bool `json:"changed,omitempty"`
}

// Settings is the response to GET /v1/settings.
type Settings struct {
	Meta
	Settings []SettingEntry `json:"settings"` // sorted by key
}

// Value returns the JSON text of a setting, or "" if it is not set.
func (s Settings) Value(key string) string {
	for _, entry := range s.Settings {
		if entry.Key == key {
			return string(entry.Value)
		}
	}
	return ""
}

// SettingEntry is an installation-wide setting with the index of its last change.
type SettingEntry struct {
	Key      string          `json:"key"`
	Value    json.RawMessage `json:"value"`
	Revision uint64          `json:"revision"`
}

// Version is the response to GET /v1/version.
type Version struct {
	Meta
	Version string `json:"version"`
	Go      string `json:"go"`
	Host    string `json:"host"`
}

// DaemonHealth is the response to GET /v1/health. It shows only that the daemon is running.
type DaemonHealth struct {
	Meta
	Status string `json:"status"` // "ok"
	Host   string `json:"host"`
}

// LiveStatus is the status of an instance according to its last heartbeat.
type LiveStatus struct {
	Instance        string            `json:"instance"`
	Host            string            `json:"host"`
	Incarnation     model.Incarnation `json:"incarnation"`
	Role            Role              `json:"role"`
	State           RunState          `json:"state"`
	Open            bool              `json:"open"` // accepts client connections
	Timeline        model.Timeline    `json:"timeline"`
	LSN             model.LSN         `json:"lsn"`                       // WAL flush position
	LagBytes        *int64            `json:"lagBytes,omitempty"`        // WAL not yet replayed; nil if unknown
	Streaming       bool              `json:"streaming"`                 // the WAL receiver is streaming
	Activity        string            `json:"activity,omitempty"`        // long-running operation and its progress
	Problem         string            `json:"problem,omitempty"`         // failure that needs an operator
	DiskFull        bool              `json:"diskFull,omitempty"`        // even the reserve is used up
	PendingRestart  []string          `json:"pendingRestart,omitempty"`  // parameters that need a restart
	Restarted       uint64            `json:"restarted,omitempty"`       // last model.Instance.Restart carried out
	AppliedRevision uint64            `json:"appliedRevision,omitempty"` // spec revision in effect
	GuardArmed      bool              `json:"guardArmed,omitempty"`      // the guard stops it when its lease expires
	FailsafePrimary model.Incarnation `json:"failsafePrimary,omitempty"` // primary whose failsafe check includes it
	// Epoch is that of the leadership which the instance follows. It may be ahead of a reader's copy of the store.
	Epoch model.Epoch `json:"-"`
	// ProbeUnanswered is true if a standby has just tried to log in to the primary, and got neither a response nor WAL.
	ProbeUnanswered bool `json:"-"`
	// PortError says which hosts cannot open a connection to the instance's port, if none that tried could.
	PortError string `json:"portError,omitempty"`
	// Readiness is what the instance has found when it last tried its next steps.
	Readiness model.Readiness `json:"readiness,omitzero"`
	// CommitWaitMs is the age of the oldest commit that waits for synchronous standbys.
	CommitWaitMs int64 `json:"commitWaitMs,omitempty"`
	// StalledMs is the longest time for which a commit, a login or a health check has been waiting for a primary.
	StalledMs int64 `json:"stalledMs,omitempty"`
	// ReplayPaused is true after pg_wal_replay_pause.
	ReplayPaused bool `json:"replayPaused,omitempty"`
	// Missing is set while the instance is kept as it is, because it has commits that the primary lacks.
	Missing *model.MissingWAL `json:"missing,omitempty"`
	// Lagging is true if replay is paused or exceeds max_replica_lag. The replica endpoints omit such a standby.
	Lagging bool `json:"lagging,omitempty"`
	// RestartHeld is true if no change of the spec has caused PendingRestart, so that it waits for an operator.
	RestartHeld bool `json:"restartHeld,omitempty"`
	// Version is the release of PostgreSQL that the instance runs, such as "15.18".
	Version string `json:"version,omitempty"`
	// LimitsRaised is true while a standby keeps limits such as max_connections at its primary's higher values.
	LimitsRaised bool `json:"limitsRaised,omitempty"`
	// LastError is why the last attempt to create or start PostgreSQL failed.
	LastError string `json:"lastError,omitempty"`
	// Collations compares the host's C library and ICU with those that the indexes were built with.
	Collations model.CollationReport `json:"collations,omitzero"`
	// LogicalSlots is the state of the cluster's logical slots on this instance.
	LogicalSlots model.SlotReports `json:"logicalSlots,omitempty"`
	AgeMs        int64             `json:"ageMs"` // age of the heartbeat

	model.InstanceDetails

	// DiskLevel is how short of space the fuller of the data disk and the WAL disk is: 0 ample, 1 short, 2 scarce or
	// 3 full. At 3, a primary refuses writes.
	DiskLevel disk.Level `json:"diskLevel,omitempty"`
}

// HeartbeatTimeout is the heartbeat age at which an instance is reported as unreachable. By then several
// heartbeats are missing and the failover controller has had time to react.
const HeartbeatTimeout = 2 * time.Second

// Current returns l if its heartbeat is recent. Otherwise it withdraws the claims about the present, because the last
// report of a dead primary would show a second primary. The last known position is kept.
func (l LiveStatus) Current() LiveStatus {
	if l.AgeMs <= HeartbeatTimeout.Milliseconds() {
		return l
	}

	l.Activity = "last reported as " + cmp.Or(string(l.Role), string(l.State))
	l.Role = RoleUnknown
	l.State = StateUnreachable
	l.Open = false
	l.Streaming = false
	l.LagBytes = nil
	return l
}

// Role is the current replication role of a PostgreSQL instance.
type Role string

// Values of Role.
const (
	RolePrimary Role = "primary"
	RoleStandby Role = "standby"
	RoleUnknown Role = "" // PostgreSQL is not running, or its host is unreachable
)

// RunState is the lifecycle state of an instance.
type RunState string

// Values of RunState.
const (
	StateRunning     RunState = "running"
	StateStarting    RunState = "starting"
	StateStopped     RunState = "stopped"
	StateCreating    RunState = "creating" // initdb, base backup or rewind
	StateFailed      RunState = "failed"
	StateUnreachable RunState = "unreachable" // no recent heartbeat; see LiveStatus.Current
)

// InstancesByRelease returns the names of the running instances, by their LiveStatus.Version.
func InstancesByRelease(live []LiveStatus) map[string][]string {
	all := map[string][]string{}
	for _, l := range live {
		l = l.Current()
		if l.State == StateRunning && l.Version != "" {
			all[l.Version] = append(all[l.Version], l.Instance)
		}
	}
	return all
}
