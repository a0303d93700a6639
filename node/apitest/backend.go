// Package apitest runs the real API handlers on an in-memory fake of the daemon, for tests of the server, the
// client and the command line. Feature packages are not faked: see [NewStore] and [Backend.MountFeatures].
package apitest

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/features/logs"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// State is the fake replicated state.
type State struct {
	Clusters     map[string]*model.Cluster
	Leaderships  map[string]*model.Leadership
	Instances    []*model.Instance
	Hosts        []*model.Host
	Events       []model.Event
	Settings     map[string]Setting
	AuditEntries []model.AuditEntry
	Maintenance  model.Maintenance
	LastIndex    uint64        // index of the last change
	Age          time.Duration // reported by snapshots that are not consistent
}

// Setting is a stored value and its revision.
type Setting struct {
	Text     json.RawMessage
	Revision uint64
}

// Backend implements the interfaces of [server.Options] in memory. It is safe for concurrent use.
type Backend struct {
	mu            sync.Mutex
	state         State
	changed       chan struct{} // closed and replaced with every change
	live          []api.LiveStatus
	heartbeatAges map[string]time.Duration
	secrets       map[string]string // "cluster/user" → password
	fail          error
	store         *raftstore.Store // backs the feature routes; nil until MountFeatures
}

// FixedTime is the timestamp of all events and deletions.
var FixedTime = time.Date(2026, 3, 14, 9, 26, 53, 0, time.UTC)

// New returns a Backend with the hosts db1 to db3 and the healthy cluster "shop" of team "acme".
func New() *Backend {
	b := &Backend{
		changed: make(chan struct{}), heartbeatAges: map[string]time.Duration{},
		secrets: map[string]string{"shop/app": "s3cret"},
		state: State{
			Clusters: map[string]*model.Cluster{}, Leaderships: map[string]*model.Leadership{}, LastIndex: 7,
			Age:      40 * time.Millisecond,
			Settings: map[string]Setting{"defaults": {Text: json.RawMessage(`{"version":15}`), Revision: 5}},
		},
	}
	for n, name := range []string{"db1", "db2", "db3"} {
		b.state.Hosts = append(b.state.Hosts, &model.Host{
			Name: name, DataCenter: string(rune('a' + n)), Address: "10.0.0.1" + string(rune('1'+n)), Server: true,
			API: "10.0.0.1" + string(rune('1'+n)) + ":7432", Version: "1.0", Revision: 1,
			Postgres: []model.PostgresVersion{{Major: 15, Version: "15.18", Bin: "/usr/lib/postgresql/15/bin"}},
		})
		b.heartbeatAges[name] = 100 * time.Millisecond
	}
	b.AddCluster("shop", 5432)
	b.state.Events = []model.Event{
		{
			Index: 3, Seq: 0, At: FixedTime, Severity: model.SeverityInfo, Cluster: "shop", Kind: "cluster.created",
			Message: "cluster created",
		},
		{
			Index: 5, Seq: 0, At: FixedTime, Severity: model.SeverityInfo, Cluster: "shop", Instance: "shop-1",
			Epoch: 1, Kind: "primary.steady", Message: "is primary",
		},
		{
			Index: 5, Seq: 1, At: FixedTime, Severity: model.SeverityWarning, Host: "db3", Kind: "host.slow",
			Message: "disk is slow",
		},
	}
	return b
}

// AddCluster adds a healthy cluster with one instance on each host.
func (b *Backend) AddCluster(name string, port int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state.Clusters[name] = &model.Cluster{
		Name: name, Team: "acme", Port: port, Revision: 3,
		Spec: model.ClusterSpec{
			Version: 15, Instances: 3, Parameters: map[string]string{"work_mem": "8MB"},
			Users: map[string][]string{"app": nil}, Databases: map[string]string{"orders": "app"},
			Durability: model.Durability{Mode: model.Quorum},
		},
	}
	var incarnations []model.Incarnation
	for n, host := range b.state.Hosts {
		incarnation := model.Incarnation((name + "aaaaaaaa")[:7] + string(rune('1'+n)))
		incarnations = append(incarnations, incarnation)
		instance := &model.Instance{
			Name: name + "-" + string(rune('1'+n)), Cluster: name, Ordinal: n + 1, Host: host.Name,
			Incarnation: incarnation, Desired: model.DesiredRunning, Revision: 4,
		}
		b.state.Instances = append(b.state.Instances, instance)
		lag := int64(n * 512)
		live := api.LiveStatus{
			Instance: instance.Name, Host: host.Name, Incarnation: incarnation, Role: api.RoleStandby,
			State: api.StateRunning, Open: true,
			Timeline: 1, LSN: 0x3000060, LagBytes: &lag, Streaming: true, AppliedRevision: 3, AgeMs: 120,
		}
		if n == 0 {
			live.Role, live.Streaming, live.LagBytes = api.RolePrimary, false, nil
		}
		b.live = append(b.live, live)
	}
	b.state.Leaderships[name] = &model.Leadership{
		Cluster: name, Mode: model.Quorum, Epoch: 1, SteadyEpoch: 1, Phase: model.Steady, Primary: incarnations[0],
		Serving:  true,
		Rule:     model.SyncRule{Primary: incarnations[0], Standbys: incarnations[1:], Acks: 1, Version: 2},
		SystemID: "7300000000000000001",
		Revision: 5,
	}
}

// Update applies change as one commit and returns its index.
func (b *Backend) Update(change func(*State)) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := b.state.clone()
	next.LastIndex++
	change(&next)
	b.state = next
	close(b.changed)
	b.changed = make(chan struct{})
	return next.LastIndex
}

// clone copies the state so that an update does not affect existing snapshots.
func (s *State) clone() State {
	next := *s
	next.Clusters, next.Leaderships = maps.Clone(s.Clusters), maps.Clone(s.Leaderships)
	for name, l := range next.Leaderships {
		clone := *l
		next.Leaderships[name] = &clone
	}
	next.Settings = maps.Clone(s.Settings)
	next.Instances = slices.Clone(s.Instances)
	next.Events = slices.Clone(s.Events)
	next.AuditEntries = slices.Clone(s.AuditEntries)
	return next
}

// UpdateHeartbeats lets change modify the instances' status and the hosts' heartbeat ages.
func (b *Backend) UpdateHeartbeats(change func(live []api.LiveStatus, ages map[string]time.Duration)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.live, b.heartbeatAges = slices.Clone(b.live), maps.Clone(b.heartbeatAges)
	change(b.live, b.heartbeatAges)
}

// DropHeartbeats discards all heartbeat data.
func (b *Backend) DropHeartbeats() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.live, b.heartbeatAges = nil, nil
}

// Fail makes consistent reads and writes return err, until it is called with nil.
func (b *Backend) Fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fail = err
}

// Options returns server options that use the fake.
func (b *Backend) Options() server.Options {
	options := server.Options{
		Host: "db1", Version: "1.0", Log: slog.New(slog.DiscardHandler), IdentifyCertificate: identifyCertificate,
		State: b, Clusters: b, Settings: b, Audit: b, CA: b, Manifests: b, Operator: b, Hosts: b,
		Passwords: b, Live: b, Servers: b, Snapshots: b,
	}
	if b.store != nil {
		options.Routes = features.Routes(features.Deps{
			Host: "db1", Store: b.store, Logs: &logs.Reader{Host: "db1", Store: b.store},
		})
	}
	return options
}

// MountFeatures adds the real feature routes to Options, backed by store, and authenticates tokens against store.
// It returns its receiver and must be called before any request is served.
func (b *Backend) MountFeatures(store *raftstore.Store) *Backend {
	b.store = store
	return b
}

// identifyCertificate makes the common name "reader" a viewer and any other an admin.
func identifyCertificate(c *x509.Certificate) (model.Caller, bool) {
	if c.Subject.CommonName == "reader" {
		return model.Caller{Name: "reader", Role: model.Viewer}, true
	}
	return model.Caller{Name: cmp.Or(c.Subject.CommonName, "me"), Role: model.Admin}, true
}

// Changed implements server.Reader.
func (b *Backend) Changed(string) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state.LastIndex
}

// Index implements server.Reader.
func (b *Backend) Index() (uint64, time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.state.LastIndex, b.state.Age
}

// State implements server.Reader.
func (b *Backend) State(_ context.Context, consistent bool) (server.State, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if consistent && b.fail != nil {
		return nil, b.fail
	}
	return &snapshot{State: b.state, consistent: consistent, store: b.store}, nil
}

// Wait implements server.Reader.
func (b *Backend) Wait(ctx context.Context, _ string, index uint64) error {
	for {
		b.mu.Lock()
		at, changed := b.state.LastIndex, b.changed
		b.mu.Unlock()
		if at > index {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// snapshot implements server.State.
type snapshot struct {
	State
	consistent bool
	store      *raftstore.Store
}

func (s *snapshot) Index() (uint64, time.Duration) {
	if s.consistent {
		return s.LastIndex, 0
	}
	return s.LastIndex, s.State.Age
}

func (s *snapshot) Cluster(name string) (*model.Cluster, bool) {
	c, ok := s.State.Clusters[name]
	return c, ok
}

func (s *snapshot) Clusters() iter.Seq[*model.Cluster] {
	return slices.Values(slices.SortedFunc(maps.Values(s.State.Clusters), func(a, b *model.Cluster) int {
		return cmp.Compare(a.Name, b.Name)
	}))
}

func (s *snapshot) Leadership(cluster string) (*model.Leadership, bool) {
	l, ok := s.Leaderships[cluster]
	return l, ok
}

func (s *snapshot) Instances(cluster string) []*model.Instance {
	var out []*model.Instance
	for _, i := range s.State.Instances {
		if cluster == "" || i.Cluster == cluster {
			out = append(out, i)
		}
	}
	return out
}

func (s *snapshot) Hosts() []*model.Host { return s.State.Hosts }

func (s *snapshot) Host(name string) (*model.Host, bool) {
	for _, h := range s.State.Hosts {
		if h.Name == name {
			return h, true
		}
	}
	return nil, false
}

func (s *snapshot) Events(after uint64, cluster string, limit int) []model.Event {
	var out []model.Event
	for _, e := range s.State.Events {
		if e.Index > after && (cluster == "" || e.Cluster == cluster) {
			out = append(out, e)
		}
	}
	if after == 0 && len(out) > limit {
		return out[len(out)-limit:]
	}
	for n := limit; n < len(out); n++ {
		if out[n].Index != out[n-1].Index {
			return out[:n]
		}
	}
	return out
}

func (s *snapshot) Settings() []api.SettingEntry {
	all := []api.SettingEntry{}
	for _, key := range slices.Sorted(maps.Keys(s.State.Settings)) {
		all = append(all, api.SettingEntry{
			Key: key, Value: s.State.Settings[key].Text, Revision: s.State.Settings[key].Revision,
		})
	}
	return all
}

func (s *snapshot) Maintenance() model.Maintenance { return s.State.Maintenance }

func (s *snapshot) TokenOf(hash []byte) (model.Token, bool) {
	if s.store == nil {
		return model.Token{}, false
	}
	return s.store.State().TokenOf(hash)
}

func (s *snapshot) AuditEntries(limit int) []model.AuditEntry {
	return s.State.AuditEntries[max(0, len(s.State.AuditEntries)-limit):]
}

func (s *snapshot) Setting(key string) ([]byte, uint64, bool) {
	v, ok := s.State.Settings[key]
	return v.Text, v.Revision, ok
}
