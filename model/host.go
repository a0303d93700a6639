package model

import "regexp"

// PoolPattern matches valid storage pool names. It follows the syntax of Kubernetes storage class names.
var PoolPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)

// Host is a machine that runs a pgctl daemon.
type Host struct {
	Name        string            `json:"name"`
	DataCenter  string            `json:"dataCenter"`
	Labels      map[string]string `json:"labels,omitempty"`
	Address     string            `json:"address"`               // IP address on which PostgreSQL listens
	API         string            `json:"api"`                   // host:port of the REST API
	Heartbeat   string            `json:"heartbeat"`             // UDP host:port for heartbeats
	Raft        string            `json:"raft,omitempty"`        // Raft host:port; servers only
	Server      bool              `json:"server"`                // member of the Raft group
	MayServe    string            `json:"mayServe,omitempty"`    // may become a server: auto (""), always, never
	Incarnation string            `json:"incarnation,omitempty"` // identifies the Raft directory; servers only
	Version     string            `json:"version"`               // pgctl version
	Level       int               `json:"level,omitempty"`       // highest store feature level supported
	Pools       []string          `json:"pools,omitempty"`       // names of the configured storage pools
	Postgres    []PostgresVersion `json:"postgres,omitempty"`
	Locales     []string          `json:"locales,omitempty"`   // sorted, see NormalizeLocale; nil if unknown
	PgBouncer   string            `json:"pgbouncer,omitempty"` // installed version, such as "1.18.0"
	Subnets     []string          `json:"subnets,omitempty"`   // CIDRs of the interfaces that can hold virtual IPs
	Capacity    *Capacity         `json:"capacity,omitempty"`  // nil if unknown
	Drained     bool              `json:"drained,omitempty"`   // must run no instances and hold no Raft vote
	Witness     bool              `json:"witness,omitempty"`   // is meant to vote, and gets no instances
	Keyring     uint64            `json:"keyring,omitempty"`   // last gossip key rotation step applied
	Revision    uint64            `json:"revision"`

	HeartbeatKey []byte `json:"heartbeatKey,omitempty"` // public X25519 key
	Issuer       string `json:"issuer,omitempty"`       // identifies the CA that has signed its certificate

	// CertificateExpiry is the end of the certificate that its daemon presents.
	CertificateExpiry Expiration `json:"certificateExpiry,omitzero"`

	// Boot is the kernel's boot ID. Rebooting is set for a planned reboot, and ends when Boot changes.
	Boot      string `json:"boot,omitempty"`
	Rebooting bool   `json:"rebooting,omitempty"`

	// Duplicate is the IP address of a second machine that reports as this host, such as a clone. It may equal Address.
	Duplicate string `json:"duplicate,omitempty"`

	EnforcingPools []string `json:"enforcingPools,omitempty"` // those of Pools that enforce the sizes of volumes

	// ForeignPorts are the TCP ports on which other programs listen, sorted, without system and ephemeral ones.
	ForeignPorts []int `json:"foreignPorts,omitempty"`

	// ClosedPAM lists the files and directories of the PAM module whose modes keep PostgreSQL out.
	ClosedPAM []string `json:"closedPam,omitempty"`

	// Unguarded is set while the host's configuration wants a guard, but none is running.
	Unguarded bool `json:"unguarded,omitempty"`

	// Declared is what the host's configuration says, if that differs from the traits above, which are in effect.
	Declared *HostTraits `json:"declared,omitempty"`
	// Unapproved is set until an admin approves the host. Meanwhile it counts as a witness that may not be a server.
	Unapproved bool `json:"unapproved,omitempty"`
}

// HostTraits are the fields of a Host that decide which instances and keys it may get. An admin approves them.
type HostTraits struct {
	DataCenter string            `json:"dataCenter"`
	Labels     map[string]string `json:"labels,omitempty"`
	MayServe   string            `json:"mayServe,omitempty"` // may become a server: auto (""), always, never
	Witness    bool              `json:"witness,omitempty"`  // gets no instances
}

// Traits returns the traits that are in effect.
func (h *Host) Traits() HostTraits {
	return HostTraits{DataCenter: h.DataCenter, Labels: h.Labels, MayServe: h.MayServe, Witness: h.Witness}
}

// DeclaredTraits returns the traits in the host's configuration.
func (h *Host) DeclaredTraits() HostTraits {
	if h.Declared != nil {
		return *h.Declared
	}
	return h.Traits()
}

// DescribeDuplicate says which machines report as h. Duplicate must be set.
func (h *Host) DescribeDuplicate() string {
	if h.Duplicate == h.Address {
		return "two machines report as host " + h.Name + ", both from " + h.Address
	}
	return "two machines report as host " + h.Name + ", from " + h.Address + " and from " + h.Duplicate
}

// PostgresVersion is a PostgreSQL installation on a host.
type PostgresVersion struct {
	Major   int    `json:"major"`
	Version string `json:"version"` // as printed by postgres --version, such as "15.18"
	Bin     string `json:"bin"`     // directory that contains postgres and initdb

	Libraries  []string `json:"libraries,omitempty"`  // files in $libdir, without ".so"; nil if unknown
	Extensions []string `json:"extensions,omitempty"` // available to CREATE EXTENSION; nil if unknown
	LacksPAM   bool     `json:"lacksPam,omitempty"`   // known to be built without --with-pam
	LacksLZ4   bool     `json:"lacksLz4,omitempty"`   // not known to be built with --with-lz4
}

// AvailableExtension says what CREATE EXTENSION creates with the files of an installation.
type AvailableExtension struct {
	Version string `json:"version"`
	Schema  string `json:"schema,omitempty"` // in which it must be; empty if any will do
}
