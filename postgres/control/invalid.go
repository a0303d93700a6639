package control

import (
	"context"
	"slices"
)

// InvalidDatabases returns the databases that an unfinished DROP DATABASE has marked as invalid. They refuse all
// connections. Every DROP DATABASE sets that mark, so a database is left out while one holds its lock, which only a
// primary can see.
func (i *Instance) InvalidDatabases(ctx context.Context) ([]string, error) {
	const sql = `select datname from pg_database d where datconnlimit = -2 and not exists (select from pg_lock_status()
		where classid = d.tableoid and objid = d.oid and mode = 'AccessExclusiveLock') order by datname`
	first, err := i.queryStrings(ctx, sql)
	if len(first) == 0 {
		return nil, err
	}

	// A DROP DATABASE may have committed between the query's snapshot and its look at the locks.
	second, err := i.queryStrings(ctx, sql)
	return slices.DeleteFunc(second, func(name string) bool { return !slices.Contains(first, name) }), err
}

// HasReplicationOrigin reports whether a replication origin exists. It fails if the agent's session does.
func (i *Instance) HasReplicationOrigin(ctx context.Context, name string) (bool, error) {
	names, err := i.queryStrings(ctx, `select roname from pg_replication_origin where roname = $1`, name)
	return len(names) > 0, err
}
