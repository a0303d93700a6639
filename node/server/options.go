package server

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"io"
	"iter"
	"log/slog"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Options connects the API to the daemon. All fields except RateLimit, People, Routes and Forwarder are required.
// Methods that change the state return the index of the change.
//
// Do not add fields for new resources; use Routes.
type Options struct {
	Host    string // name of the local host
	Version string // pgctl version
	Log     *slog.Logger
	// RateLimit is the number of requests per second allowed to each caller, with bursts of twice as many.
	// Zero disables the limit.
	RateLimit int
	// IdentifyCertificate maps a verified client certificate to a caller, or returns false if it grants no
	// role.
	IdentifyCertificate func(*x509.Certificate) (model.Caller, bool)
	// People authenticates the bearer tokens that pgctl did not issue.
	People People
	// Routes are the routes of feature packages.
	Routes []Route
	// Forwarder is set on an agent, and nil on a Raft server.
	Forwarder *Forwarder

	State     Reader
	Clusters  Writer
	Settings  SettingWriter
	Audit     AuditWriter
	CA        CA
	Manifests Manifests
	Operator  Operator
	Hosts     HostWriter
	Passwords Passwords
	Live      Live
	Servers   Servers
	Snapshots Snapshots
}

// Reader provides snapshots of the replicated state.
type Reader interface {
	// Index returns the index of the local state and the time since that state was last known to be current.
	Index() (index uint64, age time.Duration)
	// Changed returns the index of the last change to the cluster or to any host.
	Changed(cluster string) uint64
	// State returns a snapshot. A consistent one includes everything committed before the call, and fails
	// with model.CodeUnavailable without a Raft quorum.
	State(ctx context.Context, consistent bool) (State, error)
	// Wait blocks until the cluster has a change or event newer than index, or ctx is done. An empty cluster matches
	// any change.
	Wait(ctx context.Context, cluster string, index uint64) error
}

// State is an immutable snapshot of the replicated state. Callers must not modify the values it returns.
type State interface {
	// Index returns the index and age of the snapshot. The age of a consistent snapshot is 0.
	Index() (uint64, time.Duration)

	Cluster(name string) (*model.Cluster, bool)
	Clusters() iter.Seq[*model.Cluster]                  // sorted by name; includes deleted clusters
	Leadership(cluster string) (*model.Leadership, bool) // nil until the first primary has been chosen
	Instances(cluster string) []*model.Instance          // sorted by ordinal; "" selects all clusters
	Host(name string) (*model.Host, bool)
	Hosts() []*model.Host // sorted by name
	Setting(key string) (value []byte, revision uint64, found bool)
	Settings() []api.SettingEntry // sorted by key
	// Maintenance includes the rollouts of all teams.
	Maintenance() model.Maintenance

	// Events returns the first limit events with an index greater than after, or the last limit events if after is 0,
	// oldest first. It may exceed limit to keep the events of one index together. An empty cluster selects all.
	Events(after uint64, cluster string, limit int) []model.Event
	// AuditEntries returns the last limit entries of the audit log, oldest first.
	AuditEntries(limit int) []model.AuditEntry
	// TokenOf returns the token with the given SHA-256 hash, for authentication.
	TokenOf(hash []byte) (model.Token, bool)
}

// Writer creates, updates and deletes clusters. A concurrent modification fails with model.CodeConflict, as does a
// change to a cluster of another source that is not taken over.
type Writer interface {
	// PutCluster creates the cluster if its Revision is 0, and otherwise replaces that revision.
	PutCluster(ctx context.Context, cluster model.Cluster, takeOver bool) (uint64, error)
	// DeleteCluster stops the cluster and retains its data for keep.
	DeleteCluster(ctx context.Context, name string, keep time.Duration, claim api.Claim) (uint64, error)
	Undelete(ctx context.Context, name string, claim api.Claim) (uint64, error)
}

// SettingWriter stores installation-wide settings. If revision is not nil, it must match the current value; 0
// requires that none exists.
type SettingWriter interface {
	PutSetting(ctx context.Context, key string, value json.RawMessage, revision *uint64) (uint64, error)
}

// AuditWriter stores audit entries that were not committed with a change; see [ClaimAuditEntry].
type AuditWriter interface {
	RecordAuditEntry(ctx context.Context, auditEntry model.AuditEntry, events ...model.Event) error
}

// CA manages the intermediate CA that signs host certificates. Certificates and keys are PEM.
type CA interface {
	// CA fails with model.CodeNotFound if none is set.
	CA() (certificate string, err error)
	SetCA(ctx context.Context, certificate, key string) (uint64, error)
	// Revoke revokes the certificate with the given SHA-256 fingerprint.
	Revoke(ctx context.Context, fingerprint string) (uint64, error)
}

// Manifests parses, compares and encodes cluster manifests.
type Manifests interface {
	// Parse reads one or more YAML or JSON documents. Errors refer to the file as name.
	Parse(name string, body []byte) ([]Document, error)
	// Plan validates desired against the available hosts, PostgreSQL versions and parameters, and returns the
	// changes from current, which is nil for a new cluster.
	Plan(ctx context.Context, state State, current, desired *model.Cluster) (Plan, error)
	// CheckLimits returns an error if desired would exceed its team's limits or the room on the hosts once earlier has
	// been stored. It sets desired.Reserved, and must precede Plan.
	CheckLimits(desired *model.Cluster, earlier []model.Cluster) error
	// Encode returns the cluster as a YAML manifest.
	Encode(cluster *model.Cluster) ([]byte, error)
	// Redact returns a copy of cluster without the values that viewers may not see.
	Redact(cluster *model.Cluster) *model.Cluster
}

// Document is one cluster of a manifest.
type Document struct {
	Cluster  model.Cluster
	Warnings []string // about fields that pgctl ignores
}

// Plan describes the effect of applying a spec. Changes is empty if the spec is already current.
type Plan struct {
	Changes  []api.Change
	Warnings []string

	MissingSecrets []api.MissingSecret
	NewHosts       []string
	DNSName        string
}

// Operator passes requests to the failover controller. Its methods return once the request is accepted,
// without waiting for it to complete.
type Operator interface {
	Switchover(ctx context.Context, cluster, to string) (uint64, error) // an empty to selects the best standby
	Failover(ctx context.Context, cluster string, request api.PromotionRequest) (uint64, error)
	RequestMaintenance(ctx context.Context, cluster string, order api.MaintenanceRequest) (uint64, error)
	// Reconcile has the primary revert changes made with SQL to what the spec declares, and waits for that.
	Reconcile(ctx context.Context, cluster string) error
	// View returns the input of the controller's latest decision.
	View(ctx context.Context, cluster string) (json.RawMessage, error)
}

// HostWriter adds, drains, removes and replaces hosts.
type HostWriter interface {
	// Admit signs the certificate of a new host. It fails with model.CodeConflict if the name is taken.
	Admit(ctx context.Context, request api.JoinRequest) (api.JoinResponse, error)
	// DrainHost sets whether the host's instances are moved to other hosts.
	DrainHost(ctx context.Context, name string, drained bool) (uint64, error)
	// RemoveHost removes a host that has no instances.
	RemoveHost(ctx context.Context, name string) (uint64, error)
	// ReplaceHost revokes the host's certificates that precede the one with the given fingerprint.
	ReplaceHost(ctx context.Context, name, fingerprint string) (uint64, error)
}

// Passwords reads and rotates the passwords of managed PostgreSQL roles. Rotate returns once the new password
// is committed; it takes effect in PostgreSQL shortly afterwards.
type Passwords interface {
	Password(ctx context.Context, cluster, user string) (string, error)
	Rotate(ctx context.Context, cluster, user string) (string, uint64, error)
}

// Live provides data from heartbeats. Its results are empty on a daemon that has none.
type Live interface {
	Instances(cluster string) []api.LiveStatus
	Hosts() map[string]time.Duration // age of each host's last heartbeat
}

// Servers inspects and recovers the Raft group.
type Servers interface {
	// Servers lists the members. It leaves Meta unset.
	Servers(ctx context.Context) (api.Servers, error)
	// Recover forms a new group of only the local server. As a confirmation, lost must name all other
	// members.
	Recover(ctx context.Context, lost []string) (uint64, error)
}

// Snapshots saves and restores the replicated state. Restore puts every cluster into phase model.Unknown.
type Snapshots interface {
	Save(ctx context.Context, to io.Writer) error
	Restore(ctx context.Context, from io.Reader) error
}
