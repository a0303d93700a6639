package server

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"io"
	"iter"
	"log/slog"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// Options is all that the API needs. Every field but Requests is required.
type Options struct {
	Host    string // name of this daemon
	Version string // of pgctl
	Log     *slog.Logger
	// Requests is how many one caller may make a second; twice as many at once. 0: any number.
	Requests int
	// Bearer says who the bearer of a verified certificate is; false when it states no role.
	Bearer func(*x509.Certificate) (model.Caller, bool)
	// Routes are the routes of feature packages.
	Routes []Route

	State     Reader
	Waiter    Waiter
	Clusters  Writer
	Settings  SettingWriter
	Audit     AuditWriter
	CA        CA
	Manifests Manifests
	Operator  Operator
	Hosts     HostWriter
	Admission Admission
	Passwords Passwords
	Live      Live
	Servers   Servers
	Snapshots Snapshots
}

// Reader gives pictures of the replicated state. Its methods are called with every request and must
// not block unless a consistent picture is asked for.
type Reader interface {
	// Index is that of the newest change that State would show, and how long ago this daemon last heard
	// that nothing is newer.
	Index() (index uint64, age time.Duration)
	// Changed is the index at which what discovery says of a cluster may have changed last: the cluster
	// itself, or any host.
	Changed(cluster string) uint64
	// State is a picture of one moment. A consistent one has everything that was committed before the
	// call; it can fail with model.CodeUnavailable.
	State(ctx context.Context, consistent bool) (State, error)
}

// State is an immutable snapshot of the replicated state. Callers must not modify the values it returns.
type State interface {
	// Index returns the index and age of the snapshot. The age of a consistent snapshot is 0.
	Index() (uint64, time.Duration)

	Cluster(name string) (*model.Cluster, bool)
	Clusters() iter.Seq[*model.Cluster]                  // sorted by name; includes deleted clusters
	Leadership(cluster string) (*model.Leadership, bool) // not found until an instance has been placed
	Instances(cluster string) []*model.Instance          // sorted by ordinal; "" selects all clusters
	Host(name string) (*model.Host, bool)
	Hosts() []*model.Host // sorted by name
	Setting(key string) (value []byte, revision uint64, found bool)
	Settings() []api.SettingEntry // sorted by key

	// Events returns the first limit events with an index greater than after, or the last limit events if after is 0,
	// oldest first. It may exceed limit to keep the events of one index together. An empty cluster selects all.
	Events(after uint64, cluster string, limit int) []model.Event
	// AuditEntries returns the last limit entries of the audit log, oldest first.
	AuditEntries(limit int) []model.AuditEntry
	// TokenOf returns the token with the given SHA-256 hash, for authentication.
	TokenOf(hash []byte) (model.Token, bool)
}

// Waiter blocks until something about a cluster (about anything when cluster is empty; events count) is
// newer than index, or ctx ends; it returns ctx's error then.
type Waiter interface {
	Wait(ctx context.Context, cluster string, index uint64) error
}

// Writer changes declarations. Every method returns the index of the change; those that find the state
// changed meanwhile fail with model.CodeConflict.
type Writer interface {
	// PutCluster creates a cluster (Revision 0) or replaces the one of that revision.
	PutCluster(ctx context.Context, cluster model.Cluster) (uint64, error)
	// DeleteCluster stops it and keeps its data for a time.
	DeleteCluster(ctx context.Context, name string, keep time.Duration) (uint64, error)
	Undelete(ctx context.Context, name string) (uint64, error)
}

// SettingWriter changes the operator configuration. revision is that of the value to be replaced, 0 for
// a new one, nil for whatever there is.
type SettingWriter interface {
	PutSetting(ctx context.Context, key string, value json.RawMessage, revision *uint64) (uint64, error)
}

// AuditWriter records what was not recorded with a change (see Audited).
type AuditWriter interface {
	RecordAuditEntry(ctx context.Context, auditEntry model.AuditEntry, events ...model.Event) error
}

// CA is what servers renew hosts' certificates with; texts are PEM.
type CA interface {
	// CA fails with model.CodeNotFound when there is none.
	CA() (certificate string, err error)
	SetCA(ctx context.Context, certificate, key string) (uint64, error)
	// Revoke bars a certificate by its SHA-256, whoever has it.
	Revoke(ctx context.Context, fingerprint string) (uint64, error)
}

// Manifests reads and compares declarations.
type Manifests interface {
	// Parse reads one or more documents, YAML or JSON; name is the file's, for messages.
	Parse(name string, body []byte) ([]Document, error)
	// Plan checks a wanted cluster against the state (versions and parameters that exist, hosts enough) and
	// says what would change. current is nil for a new cluster.
	Plan(ctx context.Context, state State, current, desired *model.Cluster) (Plan, error)
	// Encode writes a declaration as a manifest, YAML.
	Encode(cluster *model.Cluster) ([]byte, error)
	// Hide leaves out of a declaration what only operators may see.
	Hide(cluster *model.Cluster) *model.Cluster
}

// Document is a cluster that a manifest declares.
type Document struct {
	Cluster  model.Cluster
	Warnings []string // fields that were read and mean nothing here
}

// Plan is what a declaration would change; nothing when Changes is empty.
type Plan struct {
	Changes  []api.Change
	Warnings []string
}

// Operator is what people order. The methods return when the order is committed, not when it is done.
type Operator interface {
	Switchover(ctx context.Context, cluster, to string) (uint64, error) // to empty: the best standby
	Failover(ctx context.Context, cluster string, request api.Move) (uint64, error)
	Order(ctx context.Context, cluster string, order api.Order) (uint64, error)
	// View is the struct that leadership is decided on at present.
	View(ctx context.Context, cluster string) (json.RawMessage, error)
}

// HostWriter changes what hosts are for.
type HostWriter interface {
	// DrainHost has a host's instances moved to others, or lets it carry some again.
	DrainHost(ctx context.Context, name string, drained bool) (uint64, error)
	// RemoveHost forgets a host that carries nothing.
	RemoveHost(ctx context.Context, name string) (uint64, error)
	// ReplaceHost bars all certificates that a host had before the one with a fingerprint.
	ReplaceHost(ctx context.Context, name, fingerprint string) (uint64, error)
}

// Admission lets machines become hosts.
type Admission interface {
	// Admit signs the certificate of a new host. It fails with model.CodeConflict when there is one of that name.
	Admit(ctx context.Context, request api.Newcomer) (api.Admission, error)
}

// Passwords shows and changes those of the roles that pgctl manages. Rotate returns the new one when it
// is committed; Postgres takes it shortly after.
type Passwords interface {
	Password(ctx context.Context, cluster, user string) (string, error)
	Rotate(ctx context.Context, cluster, user string) (string, uint64, error)
}

// Live is what heartbeats say. Daemons that get none return nothing.
type Live interface {
	Instances(cluster string) []api.Live
	Hosts() map[string]time.Duration // since the last heartbeat of each host that was heard
}

// Servers is the Raft group.
type Servers interface {
	// Servers lists it; the meta is left out.
	Servers(ctx context.Context) (api.Servers, error)
	// Recover makes a new group of this daemon alone. lost are all others: the operator gives them up.
	Recover(ctx context.Context, lost []string) (uint64, error)
}

// Snapshots of the whole replicated state. Restore makes the leadership of every cluster unknown.
type Snapshots interface {
	Save(ctx context.Context, to io.Writer) error
	Restore(ctx context.Context, from io.Reader) error
}
