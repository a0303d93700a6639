package poolers

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/postgres/pooler"
)

// closeUnused closes the connections to PostgreSQL that would not exist without a pooler, once they have been unused
// for checkInterval: those of a database without clients, and those for auth_query. They keep a database from being
// dropped, renamed or copied, and its owner may not terminate them. PostgreSQL waits five seconds for them to end.
//
// server_idle_timeout would also close the connections of clients that only pause, and those cannot get new ones if
// their role's password has changed.
func (w *worker) closeUnused(ctx context.Context) (again time.Duration, _ error) {
	cluster, _ := w.Store.State().Cluster(w.id.cluster)
	servers, _ := w.process.Servers(ctx) // reconcile reports a process that does not answer
	before := w.unused
	w.unused = map[string][]pooler.Server{}
	for _, s := range servers {
		w.unused[s.Database] = append(w.unused[s.Database], s)
	}

	for database, now := range w.unused {
		if err := w.closeUnusedOf(ctx, cluster.Spec.Pooler.User, database, before[database], now); err != nil {
			w.Log.Debug("failed to close a pooler's unused connections", "pooler", w.name, "error", err)
		}
	}
	return checkInterval, nil
}

func (w *worker) closeUnusedOf(ctx context.Context, user, database string, before, now []pooler.Server) error {
	used := func(s pooler.Server) bool { return s.Busy || !slices.Contains(before, s) }
	if !slices.ContainsFunc(now, used) {
		if closed, err := w.process.CloseIfDeserted(ctx, database); closed && err == nil {
			return nil
		}
	}

	lookups := slices.DeleteFunc(slices.Clone(now), func(s pooler.Server) bool { return s.User != user })
	if slices.ContainsFunc(lookups, used) {
		return nil
	}
	for range lookups {
		if err := w.process.CloseLookup(ctx, user, database); err != nil {
			return err
		}
	}
	return nil
}
