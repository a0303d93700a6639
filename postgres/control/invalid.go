package control

import "context"

// InvalidDatabases returns the databases that an unfinished DROP DATABASE has marked as invalid. They refuse all
// connections.
func (i *Instance) InvalidDatabases(ctx context.Context) ([]string, error) {
	return i.queryStrings(ctx, `select datname from pg_database where datconnlimit = -2 order by datname`)
}

// HasReplicationOrigin reports whether a replication origin exists. It fails if the agent's session does.
func (i *Instance) HasReplicationOrigin(ctx context.Context, name string) (bool, error) {
	names, err := i.queryStrings(ctx, `select roname from pg_replication_origin where roname = $1`, name)
	return len(names) > 0, err
}
