package poolers

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/provision/pooler"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	// databasesInterval is the time between searches for databases that were created with SQL.
	databasesInterval = 5 * time.Second
	// auditInterval is the time between checks of the databases that already have the function.
	auditInterval = 10 * time.Minute
)

// LookupReconciler returns the reconciler that creates the function for auth_query in each database of the
// primary. It is not dropped when the poolers are disabled. The poolers' role is created with the other roles.
func (m *Manager) LookupReconciler() instance.BackgroundReconciler {
	return instance.BackgroundReconciler{
		Name: "pooler-lookup", Interval: 200 * time.Millisecond, Timeout: time.Minute,
		New: func(self model.Instance, pg *control.Instance) instance.Reconciler {
			return &lookup{Manager: m, self: self, pg: pg}
		},
	}
}

type lookup struct {
	*Manager
	self model.Instance
	pg   *control.Instance

	applied    string          // the revision and epoch for which installed holds
	installed  map[uint32]bool // OIDs of the databases that have the function
	index      uint64          // of the cluster's last change at the previous run
	searchedAt time.Duration
	settled    bool // the instance has been idle since that search
	auditedAt  time.Duration
}

// Reconcile implements instance.Reconciler.
func (l *lookup) Reconcile(ctx context.Context, task node.Task) error {
	spec, v, now := task.Cluster.Spec.Pooler, &task.View, l.Clock()
	if !spec.Enabled() {
		l.outcomes.Delete(l.self.Incarnation)
	}
	if !spec.Enabled() || !v.Postgres.Primary || !v.Postgres.Open || v.Leadership.Primary != l.self.Incarnation {
		return nil
	}
	if task.Cluster.IsSubscriber() { // the copy may bring the same schema
		l.recordOutcome(l.self.Incarnation, nil)
		return nil
	}
	if key := fmt.Sprint(task.Cluster.Revision, v.Leadership.Epoch); key != l.applied || now-l.auditedAt > auditInterval {
		l.applied, l.installed, l.auditedAt, l.index = key, map[uint32]bool{}, now, 0
	}
	index := l.Store.State().Changed(raftstore.ClusterTopic(l.self.Cluster))
	if l.settled = l.settled && task.Idle; index == l.index && (l.settled || now-l.searchedAt < databasesInterval) {
		return nil
	}
	var databases []database
	err := l.withConn(ctx, "postgres", func(conn *pgx.Conn) (err error) {
		rows, _ := conn.Query(ctx, databasesSQL, spec.User) // CollectRows reports the error
		databases, err = pgx.CollectRows(rows, pgx.RowToStructByPos[database])
		return err
	})
	for _, d := range databases {
		if l.installed[d.OID] {
			continue
		}
		failure := l.withConn(ctx, d.Name, func(conn *pgx.Conn) error { return pooler.InstallLookup(ctx, conn, spec) })
		if l.installed[d.OID] = failure == nil; failure != nil {
			err = errors.Join(err, fmt.Errorf("database %s: %w", d.Name, failure))
		}
	}
	if err == nil && len(databases) == 0 {
		return nil
	}
	if l.recordOutcome(l.self.Incarnation, err); err == nil {
		l.index, l.searchedAt, l.settled = index, now, task.Idle
	}
	return err
}

// databasesSQL lists the databases that accept connections, or none until role $1 exists. It includes template1, so
// that most new databases have the function from the start. A connection limit of -2 marks a database whose removal
// was interrupted.
const databasesSQL = `select oid, datname from pg_catalog.pg_database
where datallowconn and datconnlimit <> -2 and exists (select from pg_catalog.pg_roles where rolname = $1)`

type database struct {
	OID  uint32
	Name string
}

func (l *lookup) withConn(ctx context.Context, database string, use func(*pgx.Conn) error) error {
	conn, err := l.pg.Connect(ctx, database)
	if err != nil {
		return err
	}
	return errors.Join(use(conn), conn.Close(ctx))
}
