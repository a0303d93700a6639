package poolers

import (
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/pooler"
)

// New returns the feature that runs PgBouncer, with the same credentials as the instances. version returns that of
// PgBouncer on this host.
func New(env feature.Env, runtime *service.Runtime, version func() string, onPools PoolsFunc) feature.Feature {
	m := &Manager{
		Name:        env.Config.Name,
		Address:     env.Config.Address,
		Store:       env.Store,
		CaughtUp:    env.CaughtUp,
		Processes:   pooler.Host{RunDir: env.Config.PoolerDir(), OSUser: env.Config.PostgresUser, Units: env.Postgres.Units},
		LiveStatus:  env.LiveStatus,
		Passwords:   env.Postgres.Passwords,
		Version:     version,
		TLS:         env.Postgres.TLS,
		Clock:       clock.SinceBoot,
		Log:         env.Log,
		RecordEvent: env.RecordEvent,
		OnPools:     onPools,
	}

	return feature.Feature{
		InstanceRoutes: []forward.Route{m.disconnectRoute(), m.upgradeRoute()},
		Methods:        map[string]peer.Method{node.MethodPausePoolers: peer.Handle(peer.AnyHost, m.Pause)},
		Services:       []service.Service{m.Service(runtime)},
		Reconcilers:    []instance.BackgroundReconciler{m.LookupReconciler()},
		Details:        []feature.DetailsFunc{m.addDetails},
		Health:         []health.Rules{healthRules()},
	}
}

func (m *Manager) addDetails(i model.Instance, _ bool, details *model.InstanceDetails) {
	details.PoolerError = m.Problem(i.Cluster)
	details.PoolerConnections = m.shortage(shortageOf{cluster: i.Cluster})
	details.ReplicaPoolerConnections = m.shortage(shortageOf{cluster: i.Cluster, replica: true})
}
