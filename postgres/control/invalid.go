package control

import "context"

// InvalidDatabases returns the databases that an unfinished DROP DATABASE has marked as invalid. They refuse all
// connections.
func (i *Instance) InvalidDatabases(ctx context.Context) ([]string, error) {
	return i.queryStrings(ctx, `select datname from pg_database where datconnlimit = -2 order by datname`)
}
