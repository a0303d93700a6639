package session

import (
	"context"

	"github.com/pgctl/pgctl/model"
)

// DumpedTablesSQL counts the tables that pg_dump locks all at once, for [CheckLocks].
const DumpedTablesSQL = `select count(*) from pg_class c where relkind in ('r', 'p') and oid >= 16384
	and relpersistence <> 't' and not exists (select from pg_depend
		where (classid, objid, deptype) = ('pg_class'::regclass, c.oid, 'e'))`

// CheckLocks returns an error if work, such as "a dump", would fill the table of locks, which all sessions share.
// countSQL counts the relations that one of its transactions locks in the session's database. The refusal has
// model.CodeRefused and model.ErrPermanent; any other error is that of the query.
func CheckLocks(ctx context.Context, q Querier, work, countSQL string) error {
	type demand struct {
		Database                                string
		Relations, PerTransaction, Transactions int
	}

	// The table has room for that many transactions; see NLOCKENTS in lock.c of PostgreSQL 15 to 18.
	rows, err := Structs[demand](ctx, q, `select current_database()::text, (`+countSQL+`)::int,
			current_setting('max_locks_per_transaction')::int, sum(setting::int)::int
		from pg_settings where name in ('max_connections', 'max_prepared_transactions', 'max_wal_senders',
			'max_worker_processes', 'autovacuum_max_workers')`)
	if err != nil {
		return err
	}

	d := rows[0]
	if room := d.PerTransaction * d.Transactions; d.Relations > room {
		return model.Errorf(model.CodeRefused, "%s would lock %d relations of database %s, but there is room for %d locks; "+
			"raise max_locks_per_transaction to %d", work, d.Relations, d.Database, room,
			d.PerTransaction+d.Relations/d.Transactions+1).WithReasons(model.ErrPermanent)
	}
	return nil
}
