package logical

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
)

// A hazard is something that works on the source of an import, and is known to fail after the cutover although the copy
// is complete. As a difference, it holds the cutover until it is removed or accepted by name.
type hazard struct {
	kind   string
	inUse  string // finds the names of such objects on From
	fails  string // finds those of the names $1 that would fail on To
	reason string
}

// cronWorkers is the setting with which the jobs of pg_cron need no login.
const cronWorkers = "cron.use_background_workers"

// serverHazards concern what the databases of a server share.
var serverHazards = []hazard{
	{
		// Where passwords can be read, a role that has none is only known to be in use while it has a session.
		kind: compare.KindRole,
		inUse: `select rolname::text from pg_roles r where rolcanlogin and rolname <> session_user
			and rolname !~ '^pgctl(_|$)' and (
			not rolsuper and not has_table_privilege('pg_authid', 'select')
			or r.oid in (select usesysid from pg_stat_activity where backend_type = 'client backend'))`,
		fails: `select rolname::text from pg_authid
			where rolname = any ($1::text[]) and rolcanlogin and rolpassword is null`,
		reason: "it has no password in the copy, so its logins would fail; add it to spec.users",
	},
	{
		kind: "replication slot",
		inUse: `select slot_name::text from pg_replication_slots where slot_type = 'logical' and not temporary
			and not starts_with(slot_name, '` + model.LinkPrefix + "')",
		fails:  "select unnest($1::text[])",
		reason: "it is not copied, so its consumer would have to start over with a new one",
	},
}

// cronHazard concerns the database of pg_cron.
var cronHazard = hazard{
	kind: compare.KindSetting,
	inUse: "select '" + cronWorkers + `' from cron.job
		where active and (nodename in ('', 'localhost', '127.0.0.1', '::1') or nodename like '/%') limit 1`,
	fails:  "select name from unnest($1::text[]) name where current_setting(name, true) = 'off'",
	reason: "the jobs of pg_cron would log in without a password, which fails by default; set it to on in the manifest",
}

// isImport reports whether To is a cluster of pgctl, and From another server.
func (l Link) isImport() bool { return !l.Mirror && !l.ToOutside }

func (p pair) find(ctx context.Context, hazards ...hazard) (found []model.Difference, err error) {
	for _, h := range hazards {
		names, err := column(ctx, p.from, h.inUse)
		if err == nil && len(names) > 0 {
			names, err = column(ctx, p.to, h.fails+" order by 1", names)
		}
		if err != nil {
			return nil, err
		}

		for _, name := range names {
			found = append(found, model.Difference{Kind: h.kind, Object: name, Error: h.reason})
		}
	}
	return found, nil
}

// findCronHazard finds nothing in a database without pg_cron, or whose jobs are hidden from the session.
func (p pair) findCronHazard(ctx context.Context) ([]model.Difference, error) {
	from, to, err := both(ctx, p, func(ctx context.Context, conn *pgx.Conn) (visible bool, err error) {
		// Any owner of a database can create a table of this name, but only a superuser the extension.
		err = conn.QueryRow(ctx, `select exists (select from pg_class c join pg_namespace n on n.oid = relnamespace
			where nspname = 'cron' and relname = 'job' and exists (select from pg_extension where extname = 'pg_cron')
				and has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select')
				and not row_security_active(c.oid))`).Scan(&visible)
		return visible, err
	})
	if err != nil || !from || !to {
		return nil, err
	}
	return p.find(ctx, cronHazard)
}
