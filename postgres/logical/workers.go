package logical

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// workerRelationsSQL lists the tables and sequences of the extensions that may have background workers, since a library
// with their name is preloaded. It is empty for a role that may not see that setting.
const workerRelationsSQL = `select c.oid from pg_extension e
	join pg_settings s on s.name = 'shared_preload_libraries' and strpos(s.setting, e.extname) > 0
	join pg_depend on refclassid = e.tableoid and refobjid = e.oid and deptype = 'e'
	join pg_class c on classid = c.tableoid and objid = c.oid and c.relkind in ('r', 'S')`

// workerRelations returns the quoted names for workerRelationsSQL.
func (c *client) workerRelations(ctx context.Context) ([]string, error) {
	return column(ctx, c, "select oid::regclass::text from ("+workerRelationsSQL+") r")
}

// handOverWorkers makes the background workers of To take up the jobs that have been copied.
//
// A scheduler keeps its jobs in memory until a trigger invalidates the cached definition of one of its tables, and a
// copy fires no triggers. An update of pg_class that changes nothing sends the same invalidation.
func (d *databaseCutover) handOverWorkers(ctx context.Context) error {
	if d.link.Mirror || !d.to.superuser { // a mirror restarts, on the port of From
		return nil
	}

	hosts, err := column(ctx, d.to, `select coalesce(current_setting('cron.host', true), '')
		where current_setting('cron.use_background_workers', true) = 'off'`)
	if err != nil {
		return err
	}
	if len(hosts) > 0 {
		from, to, err := both(ctx, d.pair, readPort)
		if err != nil {
			return err
		}
		if err := RedirectCronJobs(ctx, d.to.Conn, from, to, hosts[0]); err != nil {
			return d.to.wrap(err)
		}
	}

	return d.to.wrap(d.to.exec(ctx, "update pg_class set relname = relname where oid in ("+workerRelationsSQL+")"))
}

func readPort(ctx context.Context, conn *pgx.Conn) (port int, err error) {
	err = conn.QueryRow(ctx, "select current_setting('port')::int").Scan(&port)
	return port, err
}

// RedirectCronJobs changes the port of the jobs that ran on their own server, whose cron.host is host. pg_cron connects
// to the port that it stored with a job, so a copy on the source's host would run the job in the source. It does
// nothing in a database without pg_cron, and returns the error of a statement.
func RedirectCronJobs(ctx context.Context, conn *pgx.Conn, sourcePort, port int, host string) error {
	// Only a superuser can create the extension, whereas any owner of a database can create a table of this name.
	var installed bool
	err := conn.QueryRow(ctx, "select exists (select from pg_extension where extname = 'pg_cron')").Scan(&installed)
	if err == nil && installed {
		_, err = conn.Exec(ctx, `update cron.job set nodeport = $2 where nodeport = $1
			and (nodename in ('', 'localhost', '127.0.0.1', '::1', $3) or nodename like '/%')`, sourcePort, port, host)
	}
	return err
}
