package poolers

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/forward"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/pooler"
)

// A full pool with a short queue is what a pooler is for. It is exhausted once longWaits checks have each found a
// client that has waited for a second. They may be longWaitGap apart, since clients give up and try again.
const (
	longWaits   = 3
	longWaitGap = 5 * time.Second
)

// poolWatch finds out from successive checks whether a pooler is running out of connections.
type poolWatch struct {
	stuck    pooler.Pool // whose clients wait
	waits    int
	waitedAt time.Duration
}

// update returns the limit that is low, or the zero value.
func (w *poolWatch) update(pools []pooler.Pool, c pooler.Config, now time.Duration) model.ConnectionUse {
	if !serverUse(w.stuck, pools, c).Exhausted() || now-w.waitedAt > longWaitGap {
		*w = poolWatch{}
	}

	isStuck := func(p pooler.Pool) bool { return p.MaxWait >= time.Second && serverUse(p, pools, c).Exhausted() }
	if at := slices.IndexFunc(pools, isStuck); at >= 0 {
		*w = poolWatch{stuck: pools[at], waits: w.waits + 1, waitedAt: now}
	}

	clients := model.ConnectionUse{Scope: model.ScopePooler, Limit: c.MaxClients()}
	for _, p := range pools {
		addPool(&clients, p, p.Clients)
	}

	switch {
	case w.waits >= longWaits:
		return serverUse(w.stuck, pools, c)
	case clients.Low():
		return clients
	}
	return model.ConnectionUse{}
}

// serverUse returns the use of the connections to a pool's database if none is left, and else of its role's share.
func serverUse(of pooler.Pool, pools []pooler.Pool, c pooler.Config) model.ConnectionUse {
	database := model.ConnectionUse{Scope: model.ScopePool, Limit: c.PoolSize()}
	role := model.ConnectionUse{Scope: model.ScopePool, Limit: c.RolePoolSize()}
	for _, p := range pools {
		if p.Database != of.Database {
			continue
		}
		addPool(&database, p, p.Busy)
		if p.User == of.User {
			addPool(&role, p, p.Busy)
		}
	}

	if database.Exhausted() {
		return database
	}
	return role
}

func addPool(use *model.ConnectionUse, p pooler.Pool, count int) {
	use.Used += count
	if count > use.Holder.Count {
		use.Name = p.Database
		use.Holder = model.ConnectionHolder{Role: p.User, Count: count}
	}
}

// shortageOf is the key of a pooler in Manager.shortages.
type shortageOf struct {
	cluster string
	replica bool
}

// recordPools updates the pooler's entry in Manager.shortages.
func (w *worker) recordPools(pools []pooler.Pool, c pooler.Config) {
	if w.state.Pause != nil { // its clients are meant to wait
		pools = nil
	}

	key := shortageOf{w.id.cluster, w.id.service == model.ServiceReplicaPooler}
	if use := w.watch.update(pools, c, w.Clock()); use.Low() {
		w.shortages.Store(key, shortage{use, w.Clock()})
	} else {
		w.shortages.Delete(key)
	}
}

type shortage struct {
	use model.ConnectionUse
	at  time.Duration
}

// shortage returns the limit of a pooler that is low. One that is no longer checked, as after its removal, has none.
func (m *Manager) shortage(key shortageOf) model.ConnectionUse {
	value, _ := m.shortages.Load(key)
	if found, ok := value.(shortage); ok && m.Clock()-found.at <= longWaitGap {
		return found.use
	}
	return model.ConnectionUse{}
}

func (m *Manager) disconnectRoute() forward.Route {
	return forward.Route{
		Method: http.MethodDelete, Path: "/pooler-clients/{database}", Role: model.Operator, Handler: m.disconnect,
		Doc: server.Doc{
			ID: "disconnectPoolerClients", Summary: "Disconnect a database's clients from the poolers beside an instance",
			Response: api.ChangeResult{},
			Params:   []string{server.DryRunDoc},
		},
	}
}

// workersBeside returns the poolers of a local instance's cluster, or model.CodeNotFound.
func (m *Manager) workersBeside(instance model.Instance) ([]*worker, error) {
	var affected []*worker
	m.mu.Lock()
	for _, each := range m.workers {
		if each.id.cluster == instance.Cluster {
			affected = append(affected, each)
		}
	}
	m.mu.Unlock()
	if len(affected) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "no pooler runs beside %s", instance.Name)
	}
	return affected, nil
}

func (m *Manager) disconnect(w http.ResponseWriter, r *http.Request, instance model.Instance) error {
	affected, err := m.workersBeside(instance)
	if err != nil {
		return err
	}

	total := 0
	for _, each := range affected {
		clients, err := each.disconnectClients(r.Context(), r.PathValue("database"))
		if err != nil {
			return model.Errorf(model.CodeUnavailable, "cannot disconnect the clients of %s: %w", each.name, err)
		}
		total += clients
	}

	out := api.ChangeResult{Changed: total > 0, Message: fmt.Sprintf("clients disconnected on %s: %d", m.Name, total)}
	if out.Changed {
		out.Plan = []string{fmt.Sprintf("clients of the poolers on %s: %d", m.Name, total)}
	}
	return server.WriteResult(w, r, m.Store.State().Index(), out)
}

func (w *worker) disconnectClients(ctx context.Context, database string) (clients int, err error) {
	w.control.Lock()
	defer w.control.Unlock()

	pools, err := w.process.Pools(ctx)
	for _, p := range pools {
		if p.Database == database {
			clients += p.Clients
		}
	}
	if err != nil || clients == 0 || dryrun.Is(ctx) {
		return clients, err
	}

	w.mayBeHeld = true
	return clients, w.process.Disconnect(ctx, database)
}
