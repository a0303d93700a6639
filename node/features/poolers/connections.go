package poolers

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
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
	database string // whose pool is full
	waits    int
	waitedAt time.Duration
}

// update returns the limit that is low, or the zero value.
func (w *poolWatch) update(pools []pooler.Pool, c pooler.Config, now time.Duration) model.ConnectionUse {
	size := c.PoolSize()
	busy := map[string]int{}
	for _, p := range pools {
		busy[p.Database] += p.Busy
	}
	if busy[w.database] < size || now-w.waitedAt > longWaitGap {
		*w = poolWatch{}
	}

	isStuck := func(p pooler.Pool) bool { return p.MaxWait > 0 && busy[p.Database] >= size }
	if at := slices.IndexFunc(pools, isStuck); at >= 0 {
		*w = poolWatch{database: pools[at].Database, waits: w.waits + 1, waitedAt: now}
	}

	clients := model.ConnectionUse{Scope: model.ScopePooler, Limit: c.MaxClients()}
	servers := model.ConnectionUse{Scope: model.ScopePool, Limit: size}
	for _, p := range pools {
		addPool(&clients, p, p.Clients)
		if p.Database == w.database {
			addPool(&servers, p, p.Busy)
		}
	}

	switch {
	case w.waits >= longWaits:
		return servers
	case clients.Low():
		return clients
	}
	return model.ConnectionUse{}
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
			return model.Errorf(model.CodeUnavailable, "cannot disconnect the clients of %s: %v", each.name, err)
		}
		total += clients
	}
	return server.WriteChanged(w, m.Store.State().Index(), fmt.Sprintf("clients disconnected on %s: %d", m.Name, total))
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
	if err != nil || clients == 0 {
		return 0, err
	}

	w.mayBeHeld = true
	return clients, w.process.Disconnect(ctx, database)
}
