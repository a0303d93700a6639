package control

import "context"

// SortedOtherwise are the databases whose own collation has another version here than where it was noted last.
func (i *Instance) SortedOtherwise(ctx context.Context) ([]string, error) {
	return i.queryStrings(ctx, `select datname from pg_database where datcollversion is not null
		and datcollversion is distinct from pg_database_collation_actual_version(oid) order by datname`)
}
