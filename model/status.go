package model

import "time"

// Status is what pgctl has assigned to a cluster and recorded about it. An apply keeps it, and no request can set it.
type Status struct {
	Created    time.Time `json:"created,omitzero"`
	Changed    time.Time `json:"changed,omitzero"`    // when a manifest was last applied to the existing cluster
	KeyChanged time.Time `json:"keyChanged,omitzero"` // when its backups got another encryptionSecret

	OSUser OSUser `json:"osUser,omitempty"` // allocated by the store when the cluster is created

	Port int `json:"port"` // PostgreSQL port on every host: that of the spec, or allocated by the store
	// The ports of the enabled poolers, allocated by the store from the same range as Port.
	PoolerPort        int `json:"poolerPort,omitempty"`
	ReplicaPoolerPort int `json:"replicaPoolerPort,omitempty"`
	// OtherPort is that of the other side of the last online upgrade, on which an instance runs until it has restarted.
	OtherPort int `json:"otherPort,omitempty"`

	// VirtualIPs are allocated by the Raft leader. VirtualIPError explains why any that the spec asks for is missing.
	VirtualIPs     []VirtualIP `json:"virtualIPs,omitempty"`
	VirtualIPError string      `json:"virtualIPError,omitempty"`

	// Reserved lists the hosts that keep room for instances that are not placed yet. It shrinks without a new Revision.
	Reserved []string     `json:"reserved,omitempty"`
	Volumes  VolumeStatus `json:"volumes,omitzero"` // changes without a new Revision

	// Tuned holds the parameters that were derived from Spec.TuningProfile. They are in Spec.Parameters too.
	Tuned    map[string]string `json:"tuned,omitempty"`
	Rollback *Rollback         `json:"rollback,omitempty"` // non-nil from a rollback of Spec.Parameters to the next change

	Inherited *Inheritance `json:"inherited,omitempty" level:"2"` // non-nil if the cluster has a class

	Restore   *PendingRestore `json:"restore,omitempty"`   // non-nil while a restore in place is being prepared
	Upgrade   *Upgrade        `json:"upgrade,omitempty"`   // changes without a new Revision until it replaces the data
	Migration *Migration      `json:"migration,omitempty"` // changes without a new Revision until a cutover

	// RemovedRoles has the roles that have left the manifest and become NOLOGIN, each with the last revision that had it.
	RemovedRoles RemovedRoles `json:"removedRoles,omitempty" level:"2"`

	OwnerChange *OwnerChange `json:"ownerChange,omitempty"` // non-nil during an adoption or release
	FormerOwner *FormerOwner `json:"formerOwner,omitempty"` // non-nil if the cluster was adopted

	Data     Data         `json:"data,omitzero"`
	Replaced []Generation `json:"replaced,omitempty"` // the data that restores and upgrades have set aside, oldest first
}

// Data is the part of a Status that describes one set of data directories. A restore in place, a major upgrade and
// their reversals give the cluster another set.
type Data struct {
	Origin  *Origin  `json:"origin,omitempty"`  // non-nil if the data stems from a clone, a restore or a standby
	Cutover *Cutover `json:"cutover,omitempty"` // non-nil after pgctl migration cutover
	// Adoption gives adopted data a series of its own, since an earlier one may belong to another branch of its history.
	Adoption string `json:"adoption,omitempty"`

	// Demoted is set while the data is a subscriber after it has taken writes. Its time is that of the cutover.
	Demoted *RecoveryPoint `json:"demoted,omitempty"`
	// FirstOrdinal is the lowest that an instance can have. Each cutover of an online upgrade alternates it: 0 or 50.
	FirstOrdinal int `json:"firstOrdinal,omitempty"`

	// The remaining fields change without a new Revision.

	Backups BackupStates `json:"backups,omitempty"`
	// Unarchived is the WAL that stopped and former primaries have left.
	Unarchived []UnarchivedWAL `json:"unarchived,omitempty"`
	// LogicalSlots is sorted by name.
	LogicalSlots []LogicalSlot `json:"logicalSlots,omitempty"`
	// SubscriptionGaps has, for declared subscriptions, why the cluster may lack changes that they have confirmed.
	SubscriptionGaps map[string]string `json:"subscriptionGaps,omitempty"`
	// SubscriptionDrifts has, for declared subscriptions, the tables whose rows have not agreed since they last differed.
	SubscriptionDrifts map[string]Drift `json:"subscriptionDrifts,omitempty" level:"2"`
	// SourceProofs has what outside servers have proved, by the sections of the manifest that name them.
	SourceProofs map[string]SourceProof `json:"sourceProofs,omitempty" level:"2"`
	// UnsafeCommits is set while a configuration file, role, database or subscription lowers synchronous_commit, so that
	// some commits wait for no standby. The primary updates it.
	UnsafeCommits bool `json:"unsafeCommits,omitempty"`
	// UnsafeCommitsFrom is when UnsafeCommits was first set, and UnsafeCommitsUntil when it was last cleared.
	UnsafeCommitsFrom  time.Time `json:"unsafeCommitsFrom,omitzero"`
	UnsafeCommitsUntil time.Time `json:"unsafeCommitsUntil,omitzero"`
}
