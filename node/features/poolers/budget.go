package poolers

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/postgres/pooler"
)

const limitField = "spec.connectionPooler.maxDBConnections"

// checkBudget refuses a change after which the pools of a running pooler no longer fit into the server's connections.
// For a new cluster or pooler it only warns, so that no restore or clone of an existing manifest is refused.
func checkBudget(p *feature.Plan) ([]string, error) {
	if !p.Wanted.Spec.Pooler.Enabled() {
		return nil, nil
	}
	wanted := pooler.BudgetOf(&p.Wanted.Spec)
	var current *pooler.Budget
	if p.Current != nil && p.Current.Spec.Pooler.Enabled() {
		current = new(pooler.BudgetOf(&p.Current.Spec))
	}

	isDefault := p.Wanted.Spec.Pooler.DeclaredLimit() == 0
	// The manifest may have had the 60 all along, since earlier releases did not store that it was declared.
	mayBeUnchanged := current != nil && p.Wanted.Spec.Pooler.DeclaresDefault && p.Current.Spec.Pooler.DeclaredLimit() == 0
	excess := fmt.Sprintf("the pooler may open %d connections, %d for each database, but PostgreSQL admits %d",
		wanted.Pools*wanted.PerDatabase, wanted.PerDatabase, wanted.Server)
	switch {
	case current != nil && *current == wanted:
	case !wanted.Fits() && !isDefault && !mayBeUnchanged && current != nil && current.Fits():
		return nil, model.Errorf(model.CodeRefused, "%s", excess).At(limitField).
			WithHint("lower it, remove it so that pgctl derives it, or raise max_connections")
	case !wanted.Fits():
		return []string{excess + "; pooled clients can then lock all others out"}, nil
	case isDefault && wanted.PerDatabase < model.DefaultDBConnections:
		return []string{fmt.Sprintf("the pooler opens at most %d connections to each database, so that all fit into "+
			"max_connections", wanted.PerDatabase)}, nil
	}
	return nil, nil
}

// useMemory is how long a database stays in the budget without a connection. Each new limit costs a reload, which
// replaces the connections.
const useMemory = 10 * time.Minute

// usedDatabases has the boot time at which a pooler was last found connected to each database. It makes the databases
// that the manifest does not declare count, without a share for those that nobody reaches through the pooler.
type usedDatabases map[string]time.Duration

// note ignores the pools of lookupRole, which any stranger can cause by naming a database.
func (u usedDatabases) note(pools []pooler.Pool, lookupRole string, now time.Duration) {
	for _, p := range pools {
		if p.User != lookupRole && p.Busy+p.Idle > 0 {
			u[p.Database] = now
		}
	}
	maps.DeleteFunc(u, func(_ string, at time.Duration) bool { return now-at > useMemory })
}

// limit returns the connections that all processes of a pooler may open to one database.
func (u usedDatabases) limit(spec *model.ClusterSpec) int {
	return pooler.BudgetOf(spec, slices.Collect(maps.Keys(u))...).PerDatabase
}
