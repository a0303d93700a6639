package feature

import (
	"context"
	"log/slog"
	"syscall"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/jobqueue"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/handover"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Env is what the core offers to every feature. It holds no feature and looks nothing up: whatever else a feature
// needs, from the daemon or from another feature, is a further argument of its New.
type Env struct {
	Config      config.Daemon // of this host; Cluster.Server is its current role
	Log         *slog.Logger
	Clock       clock.Clock       // for all timeouts and pauses
	RecordEvent func(model.Event) // may block

	// The installation.
	Store      fsm.Store
	CaughtUp   <-chan struct{} // closed once Store has everything that was committed before the daemon started
	Secrets    *secrets.Reader
	Peers      *peer.Client
	Handover   *handover.Exchange                    // what the other hosts of a cluster must know if this one is lost
	HostStatus func() map[string]ha.HostStatus       // by host, from heartbeats
	LiveStatus func(cluster string) []api.LiveStatus // of a cluster's instances, from heartbeats

	// This host.
	Node     *node.Node
	Jobs     *jobqueue.Queue // admits heavy work
	Budget   *budget.Budget  // of all lighter work; may be nil
	Sampler  *monitor.Sampler
	Postgres Postgres
}

// Postgres gives access to the PostgreSQL instances of this host. [instance.Deps] describes the fields.
type Postgres struct {
	Units      bool
	Versions   func() []model.PostgresVersion
	Locate     func(model.Instance, model.Cluster) (*control.Handle, error)
	NewBuild   func(model.Instance, model.Cluster) (*control.Handle, error)
	Credential func(model.OSUser) (*syscall.Credential, error)
	Passwords  func(ctx context.Context, cluster string) (map[string]string, error)
	TLS        func(model.Incarnation) (cert, key, ca []byte, err error)
	Outboxes   func(instance string) ([]control.Outbox, error)
}

// LocateWithPrograms is like Locate and fails like it. Its result can also run the programs of the cluster's PostgreSQL
// version, if that is installed.
func (p Postgres) LocateWithPrograms(i model.Instance, c model.Cluster) (*control.Handle, error) {
	pg, err := p.Locate(i, c)
	if err != nil {
		return nil, err
	}
	if v, ok := (&model.Host{Postgres: p.Versions()}).Installation(c.Spec.Version); ok {
		pg.Version = v
	}
	return pg, nil
}

// Handle is [Postgres.LocateWithPrograms] for the stored cluster of i, and fails like it.
func (e Env) Handle(i model.Instance) (*control.Handle, error) {
	c, _ := e.Store.State().Cluster(i.Cluster)
	return e.Postgres.LocateWithPrograms(i, c)
}

// IsCaughtUp reports whether CaughtUp is closed.
func (e Env) IsCaughtUp() bool {
	select {
	case <-e.CaughtUp:
		return true
	default:
		return false
	}
}
