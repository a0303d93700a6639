package logical

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
)

// Extension is one that has been created in a database.
type Extension struct{ Database, Name, Version, Schema string }

// Extensions are those of one or more databases.
type Extensions []Extension

// ReadExtensions returns those of the session's database, or the error of its query.
func ReadExtensions(ctx context.Context, conn *pgx.Conn) (Extensions, error) {
	rows, _ := conn.Query(ctx, `select current_database()::text, extname::text, extversion, nspname::text
		from pg_extension join pg_namespace n on n.oid = extnamespace order by 2`) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Extension])
}

// Names returns the distinct names, sorted.
func (all Extensions) Names() (names []string) {
	for _, e := range all {
		names = append(names, e.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Review says which extensions get another version in a copy, and which cannot be created where they are. It passes
// over those that are skipped or not available.
func (all Extensions) Review(
	available map[string]model.AvailableExtension, skipped []string,
) (changes, obstacles []string) {
	for _, e := range all {
		target, found := available[e.Name]
		switch {
		case !found || slices.Contains(skipped, e.Name):
		case target.Schema != "" && target.Schema != e.Schema:
			obstacles = append(obstacles, fmt.Sprintf("extension %s/%s %s is in schema %s, but version %s must be in %s; "+
				"save its data, and create it again there", e.Database, e.Name, e.Version, e.Schema, target.Version, target.Schema))
		case target.Version != e.Version:
			changes = append(changes, describeNewVersion(e.Database+"/"+e.Name, e.Version, target.Version))
		}
	}
	return changes, obstacles
}

func describeNewVersion(extension, from, to string) string {
	return fmt.Sprintf("extension %s changes from version %s to %s", extension, from, to)
}
