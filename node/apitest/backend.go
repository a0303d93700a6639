// Package apitest serves the real API on a real store, for tests of handlers, the client and the command line. Only
// heartbeats and the answers of the failover controller are stubbed. No PostgreSQL runs, and other hosts do not answer.
package apitest

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/backend"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	pgconfig "github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

// FixedTime is the timestamp of the events that this package records.
var FixedTime = time.Date(2026, 3, 14, 9, 26, 53, 0, time.UTC)

// Backend is the daemon db1. It is safe for concurrent use.
type Backend struct {
	Store *raftstore.Store
	// LostAnswer is returned by a change of primary after it has taken effect. Set it before the first request.
	LostAnswer error

	tb    testing.TB
	mu    sync.Mutex
	edits []func(*api.LiveStatus)

	issued sync.Once
	id     *pki.Identity
}

// On returns a Backend for the contents of store.
func On(tb testing.TB, store *raftstore.Store) *Backend { return &Backend{Store: store, tb: tb} }

// New returns a Backend with the hosts db1 to db3, three events, and the healthy cluster "shop" of team "acme", whose
// role app has the password "s3cret".
func New(tb testing.TB) *Backend {
	tb.Helper()
	b := On(tb, storetest.New(tb))

	dataCenters := []string{"a", "b", "c"}
	var commands []fsm.Command
	for n := 1; n <= 3; n++ {
		commands = append(commands, fsm.PutHost{Host: model.Host{
			Name:       fmt.Sprint("db", n),
			DataCenter: dataCenters[n-1],
			Address:    fmt.Sprint("10.0.0.1", n),
			Server:     true,
			API:        "127.0.0.1:1",
			Version:    "1.0",
			Level:      fsm.Level,
			Postgres:   []model.PostgresVersion{{Major: 15, Version: "15.18", Bin: "/usr/lib/postgresql/15/bin"}},
		}})
	}

	password, err := b.Store.Encrypt([]byte("s3cret"))
	check(tb, err)
	b.Commit(slices.Concat(commands, Cluster(tb, "shop"), []fsm.Command{
		fsm.PutSecrets{Secrets: []model.Secret{
			{Cluster: "shop", User: "app", Ciphertext: password},
			{Cluster: "shop", User: pgconfig.ReplicationRole, Ciphertext: password},
		}},
		Events(model.Event{Cluster: "shop", Kind: model.EventClusterCreated, Message: "cluster created"}),
	})...)

	b.Commit(Events(
		model.Event{Cluster: "shop", Instance: "shop-1", Epoch: 1, Kind: model.EventPrimarySteady, Message: "is primary"},
		model.Event{Severity: model.SeverityWarning, Host: "db3", Kind: model.EventDiskStalled, Message: "disk is slow"}))
	return b
}

// Manifest returns the manifest of a cluster of team acme. With three instances, it matches [Cluster].
func Manifest(name string, instances int) string {
	return fmt.Sprintf(`{apiVersion: acid.zalan.do/v1, kind: postgresql, metadata: {name: %s}, spec: {teamId: acme,
  numberOfInstances: %d, postgresql: {version: "15", parameters: {work_mem: 8MB}}, users: {app: []},
  databases: {orders: app}}}`, name, instances)
}

// Cluster returns the PutCluster, SetInstances and SetLeadership of a cluster with an instance on each host of [New].
func Cluster(tb testing.TB, name string) []fsm.Command {
	tb.Helper()
	documents, err := manifest.Parse(name, []byte(Manifest(name, 3)), manifest.Options{})
	check(tb, err)

	instances := fsm.SetInstances{Cluster: name}
	var all []model.Incarnation
	for n := 1; n <= 3; n++ {
		all = append(all, model.Incarnation(fmt.Sprint((name + "aaaaaaa")[:7], n)))
		instances.Put = append(instances.Put, model.Instance{
			Name:        fmt.Sprint(name, "-", n),
			Cluster:     name,
			Ordinal:     n,
			Host:        fmt.Sprint("db", n),
			Incarnation: all[n-1],
			Desired:     model.DesiredRunning,
		})
	}

	return []fsm.Command{
		fsm.PutCluster{Cluster: documents[0].Cluster},
		instances,
		fsm.SetLeadership{Next: model.Leadership{
			Cluster:     name,
			Mode:        model.Quorum,
			Epoch:       1,
			SteadyEpoch: 1,
			Phase:       model.Steady,
			Primary:     all[0],
			Serving:     true,
			Rule:        model.SyncRule{Primary: all[0], Standbys: all[1:], Acks: 1, Version: 2},
			SystemID:    "7300000000000000001",
		}},
	}
}

// Events returns the command that records events at FixedTime. Their severity defaults to info.
func Events(events ...model.Event) fsm.Command {
	for i := range events {
		events[i].At = FixedTime
		events[i].Severity = cmp.Or(events[i].Severity, model.SeverityInfo)
	}
	return fsm.RecordEvents{Events: events}
}

// Commit applies commands atomically and returns the index of the change. An error fails the test.
func (b *Backend) Commit(commands ...fsm.Command) uint64 {
	b.tb.Helper()
	index, err := server.Commit(b.tb.Context(), b.Store, commands...)
	if err != nil {
		b.tb.Error(err) // not Fatal, since handlers call this too
	}
	return index
}

// SetLeadership commits a change to a cluster's leadership together with commands, and returns its index.
func (b *Backend) SetLeadership(cluster string, change func(*model.Leadership), commands ...fsm.Command) uint64 {
	b.tb.Helper()
	l, _ := b.Store.State().Leadership(cluster)
	expect := fsm.ExpectLeadership(l)
	change(&l)
	return b.Commit(append(commands, fsm.SetLeadership{Expect: expect, Next: l})...)
}

// Options returns the options of a server with all routes. Every verified certificate belongs to an admin.
func (b *Backend) Options() server.Options {
	options := backend.Options(b.Deps())
	options.IdentifyCertificate = func(c *x509.Certificate) (model.Caller, bool) {
		return model.Caller{Name: cmp.Or(c.Subject.CommonName, "me"), Role: model.Admin}, true
	}
	return options
}

// LazyAPI returns a server with Options, which is built on its first request. Features can therefore be its clients.
func (b *Backend) LazyAPI() http.Handler {
	handler := sync.OnceValue(func() http.Handler { return server.New(b.Options()) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler().ServeHTTP(w, r) })
}

// Features returns all features of this daemon, joined. None of their controllers runs.
func (b *Backend) Features() feature.Feature { return b.Deps().Features }

// Deps returns the parts of this daemon, for a test that replaces one.
func (b *Backend) Deps() backend.Deps {
	log := slog.New(slog.DiscardHandler)
	daemon := config.Daemon{Name: "db1"}
	daemon.Cluster.Server = true
	peers := peer.NewClient(func(string) *tls.Config { return nil }, nil)
	parameters := &backend.ParameterValidator{
		Config: daemon, Store: b.Store, Peers: peers, Log: log, Versions: func() []model.PostgresVersion { return nil },
	}

	env := feature.Env{
		Config:     daemon,
		Log:        log,
		Store:      b.Store,
		Secrets:    &secrets.Reader{IsServer: true, Store: b.Store},
		Peers:      peers,
		HostStatus: heartbeats{b}.Hosts,
		LiveStatus: b.LiveStatus,
		Postgres:   feature.Postgres{Locate: locateNothing, Credential: runNothing},
	}
	all := features.All(env, features.Daemon{
		Raft:         b.Store,
		API:          b.LazyAPI(),
		Installation: "test",
		Offline:      true,
		SecretKeys:   &identity.SecretKeys{Config: daemon, Store: b.Store, Peers: peers},
		Parameters:   parameters,
		FailoverView: heartbeats{b}.view,
	})

	return backend.Deps{
		Config:     daemon,
		Version:    "1.0",
		Log:        log,
		Store:      b.Store,
		CaughtUp:   func() bool { return true },
		Members:    b.members,
		Controller: controller{b},
		Live:       heartbeats{b},
		Peers:      peers,
		Identity:   b.identity(),
		Group:      &membership.Group{Config: daemon, Store: b.Store, Peers: peers, Log: log},
		Secrets:    &identity.Secrets{IsServer: true, Store: b.Store},
		Features:   all,
		Parameters: parameters,
	}
}

// identity returns that of db1, from a CA that no client of the test trusts.
func (b *Backend) identity() *pki.Identity {
	b.issued.Do(func() {
		dir := b.tb.TempDir()
		NewCA(b.tb, dir).Issue(b.tb, "db1")

		var err error
		b.id, err = pki.Load(dir+"/ca.pem", dir+"/db1.pem", dir+"/db1-key.pem", time.Now())
		check(b.tb, err)
	})
	return b.id
}

// members makes a voter of each host that is a server, although the store's own group has only one.
func (b *Backend) members() (all []raftstore.ServerInfo, err error) {
	for host := range b.Store.State().Hosts() {
		if host.Server {
			all = append(all, raftstore.ServerInfo{Name: host.Name, Voter: true})
		}
	}
	return all, nil
}

func locateNothing(i model.Instance, _ model.Cluster) (*control.Handle, error) {
	return nil, model.Errorf(model.CodeUnavailable, "instance %s has no data directory", i.Name)
}

func runNothing(model.OSUser) (*syscall.Credential, error) {
	return nil, model.Errorf(model.CodeUnavailable, "this host runs no programs")
}
