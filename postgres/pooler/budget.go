package pooler

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// Budget compares what the poolers of a cluster may open with what its primary admits. PgBouncer has a limit for each
// database, but none for all together.
type Budget struct {
	Server      int // the connections that PostgreSQL admits for ordinary roles
	Pools       int // the databases, for each kind of pooler that leads to the primary
	PerDatabase int // the limit in effect
}

// BudgetOf returns the budget of a cluster with a pooler, for its declared databases and those in use. A default limit
// leaves a sixth of the server's connections to direct clients and to the lookups of passwords.
func BudgetOf(spec *model.ClusterSpec, inUse ...string) Budget {
	databases := map[string]bool{}
	for name := range spec.AllDatabases() {
		databases[name] = true
	}
	for _, name := range inUse {
		databases[name] = true
	}

	b := Budget{
		Server: config.OrdinaryConnections(spec.Parameters), Pools: max(len(databases), 1),
		PerDatabase: spec.Pooler.MaxDBConnections,
	}
	if spec.Pooler.Primary && spec.Pooler.Replica && spec.Instances == 1 {
		b.Pools *= 2
	}
	if spec.Pooler.DeclaredLimit() == 0 {
		b.PerDatabase = max(min(b.PerDatabase, (b.Server-b.Server/6)/b.Pools), 1)
	}
	return b
}

// Fits reports whether all pools can be full at once.
func (b Budget) Fits() bool { return b.Pools*b.PerDatabase <= b.Server }
