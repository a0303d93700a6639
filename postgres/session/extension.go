package session

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
)

// scriptPathSQL is the fixed schema of the extension $1, if any, followed by those of the extensions that it requires.
const scriptPathSQL = `select concat_ws(', ', min(quote_ident(v.schema)),
		string_agg(distinct extnamespace::regnamespace::text, ', '), 'pg_temp')
	from pg_available_extension_versions v left join pg_extension on extname = any (requires) where v.name = $1`

// ForExtension returns p for a session that only creates an extension in the database of conn, or the error of a query.
//
// A script can replace the session's search path by the one that the session began with, and then still expect to find
// the extensions that it requires; postgis_topology 3.3 does. So the session begins with their schemas.
func (p Profile) ForExtension(ctx context.Context, conn *pgx.Conn, extension string) (Profile, error) {
	var path string
	err := conn.QueryRow(ctx, scriptPathSQL, pgx.QueryExecModeExec, extension).Scan(&path)

	p.setup = slices.Concat([]string{"set search_path = " + p.settings["search_path"]}, p.setup)
	return p.With(Settings{"search_path": path}), err
}
