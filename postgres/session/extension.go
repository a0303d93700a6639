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

// ForeignCodeSQL finds code of a lesser role on the search path of the script of extension $1 in schema $2. The script
// runs as a superuser and could call it by accident, unless the extension is marked as trusted; see "Security
// Considerations for Extensions" in the PostgreSQL manual.
const ForeignCodeSQL = `select pg_describe_object(class, o.oid, 0) || ' belongs to ' || quote_ident(rolname)
	from pg_available_extensions a
	join pg_available_extension_versions v on (v.name, v.version) = (a.name, a.default_version),
	(select tableoid, oid, pronamespace, proowner from pg_proc
		union all select tableoid, oid, oprnamespace, oprowner from pg_operator
		union all select tableoid, oid, typnamespace, typowner from pg_type where typtype = 'd') o (class, oid, nsp, owner)
	join pg_roles r on r.oid = owner
	join pg_namespace n on n.oid = nsp
	where a.name = $1 and not v.trusted and not rolsuper
		and (nspname = $2 or nsp in (select extnamespace from pg_extension where extname = any(v.requires)))
	order by 1 limit 1`
