package metrics

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/server"
)

// addPoolers adds the local poolers that caller may see.
func (s exporter) addPoolers(b *batch, caller model.Caller) {
	for _, p := range s.Poolers() {
		c, _ := s.Store.State().Cluster(p.Cluster)
		if !server.MayAccess(caller, c.Team) {
			continue
		}

		l := labels{"cluster": p.Cluster, "team": c.Team, "pooler": string(p.Service)}
		b.gauge("pooler_up", "Whether PgBouncer answers.", flag(p.Answers), l)
		if !p.Answers {
			continue
		}

		b.gauge("pooler_paused", "Whether it holds its clients for a switchover or restart.", flag(p.Paused), l)
		b.gauge("pooler_max_clients", "Its parameter max_client_conn.", float64(p.MaxClients), l)
		for _, pool := range p.Pools {
			addPool(b, pool, l.with("database", pool.Database).with("role", pool.Role))
		}
	}
}

func addPool(b *batch, p api.PoolUse, l labels) {
	b.gauge("pooler_clients", "Clients of a pool.", float64(p.Clients), l)
	b.gauge("pooler_waiting_clients", "Those that wait for a connection to PostgreSQL.", float64(p.Waiting), l)
	b.gauge("pooler_longest_wait_seconds", "How long the first of those has waited.", float64(p.LongestWaitMs)/1000, l)
	b.gauge("pooler_pool_size", "Limit of a pool's connections to PostgreSQL.", float64(p.Size), l)
	for state, n := range map[string]int{"busy": p.Busy, "idle": p.Idle} {
		b.gauge("pooler_server_connections", "A pool's connections to PostgreSQL.", float64(n), l.with("state", state))
	}
}
