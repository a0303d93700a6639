package control

import "context"

// CollationMismatches returns the databases whose recorded collation version differs from the one on this
// host.
func (i *Instance) CollationMismatches(ctx context.Context) ([]string, error) {
	return i.queryStrings(ctx, `select datname from pg_database where datcollversion is not null
		and datcollversion is distinct from pg_database_collation_actual_version(oid) order by datname`)
}
