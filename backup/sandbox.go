package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/logical"
)

// sandboxSettings returns the settings that the base backup in pgdata needs, and those of its source. The settings of
// extensions are the source's: they may be secret, so a Restore, which is on a command line, cannot have them.
func (j *restorer) sandboxSettings(ctx context.Context, pgdata string) (settings, source map[string]string, err error) {
	data, controlErr := control.ReadControlData(ctx, j.Bin, pgdata)
	major, err := control.MajorOf(pgdata)
	if err := errors.Join(controlErr, err); err != nil {
		return nil, nil, err
	}

	conf, _ := os.ReadFile(filepath.Join(pgdata, "postgresql.conf")) // recovery can do without
	source = config.ParseLines(string(conf))
	parameters := maps.Clone(source)
	// This host may lack the source's libraries, and the restored cluster starts with its own in any case.
	delete(parameters, "shared_preload_libraries")
	maps.Copy(parameters, j.Parameters)
	return config.Sandbox{Major: major, Parameters: parameters, Replayed: data.PrimaryLimits}.Settings(), source, nil
}

// detach keeps the promoted data from acting as its source.
func (s *server) detach(ctx context.Context, h Handover) error {
	// A clone must neither consume nor drop the replication slots that its source subscribes with. The catalog is shared,
	// whereas ALTER SUBSCRIPTION would need a connection to every database.
	conn, err := s.sharedSession(ctx)
	if err != nil {
		return err
	}

	var hasCronDatabase bool
	database := cmp.Or(h.CronDatabase, s.source["cron.database_name"], "postgres")
	if _, err = conn.Exec(ctx, "update pg_subscription set subenabled = false, subslotname = null"); err == nil {
		err = conn.QueryRow(ctx, `select exists (select from pg_database
			where datname = $1 and datallowconn and datconnlimit <> -2)`, database).Scan(&hasCronDatabase) // -2: half dropped
	}
	if err == nil && !s.partial {
		err = s.dropLinks(ctx, conn)
	}
	if err := errors.Join(err, conn.Close(ctx)); err != nil {
		return err
	}

	from, _ := strconv.Atoi(s.source["port"]) // 0 if unknown
	if !hasCronDatabase || h.Port == 0 || h.Port == from {
		return nil
	}
	if err := s.redirectCronJobs(ctx, database, from, h.Port); err != nil {
		return fmt.Errorf("point the jobs of pg_cron at the copy: %w", err)
	}
	return nil
}

// dropLinks drops what a migration had created at the time. Nothing would maintain its publications in the copy, where
// they can make an UPDATE fail. A database that cannot be opened is no reason to fail the restore.
func (s *server) dropLinks(ctx context.Context, shared *pgx.Conn) error {
	column := func(conn *pgx.Conn, query string) ([]string, error) {
		rows, _ := conn.Query(ctx, query) // CollectRows returns the error
		return pgx.CollectRows(rows, pgx.RowTo[string])
	}

	databases, err := column(shared, "select datname::text from pg_database where datallowconn")
	for _, database := range databases {
		if conn, closed := s.session(ctx, database); closed == nil {
			statements, failure := column(conn, logical.ReleaseSQL(model.LinkPrefix, ""))
			if len(statements) > 0 {
				_, failure = conn.Exec(ctx, strings.Join(statements, ";"))
			}
			err = errors.Join(err, failure, conn.Close(ctx))
		}
	}
	return err
}

// redirectCronJobs changes the port of the jobs that ran on their own server. pg_cron connects to the port that it
// stored with a job, so a copy on the source's host would run the job in the source.
func (s *server) redirectCronJobs(ctx context.Context, database string, from, to int) error {
	conn, err := s.session(ctx, database)
	if err != nil {
		return err
	}

	// Only a superuser can create the extension, whereas any owner of a database can create a table of this name.
	var installed bool
	err = conn.QueryRow(ctx, "select exists (select from pg_extension where extname = 'pg_cron')").Scan(&installed)
	if err == nil && installed {
		_, err = conn.Exec(ctx, `update cron.job set nodeport = $2 where nodeport = $1
			and (nodename in ('', 'localhost', '127.0.0.1', '::1', $3) or nodename like '/%')`,
			from, to, s.source["cron.host"])
	}
	return errors.Join(err, conn.Close(ctx))
}

// sharedSession is like session, for work on the shared catalogs.
func (s *server) sharedSession(ctx context.Context) (*pgx.Conn, error) {
	if !s.partial {
		if conn, err := s.session(ctx, "postgres"); err == nil {
			return conn, nil
		}
	}
	return s.session(ctx, "template1")
}

// conninfo returns a libpq connection string without a database.
func (s *server) conninfo() string {
	return fmt.Sprintf("host=%s port=5432 user=%s options='%s -c session_preload_libraries= -c local_preload_libraries='",
		s.dir, config.AgentRole, toolOptions)
}

// session connects as a superuser, without the defaults of the database and without firing triggers.
func (s *server) session(ctx context.Context, database string) (*pgx.Conn, error) {
	settings, err := pgx.ParseConfig(fmt.Sprintf("host=%s port=5432 user=%s", s.dir, config.AgentRole))
	if err != nil {
		return nil, err
	}

	settings.Database = database
	maps.Copy(settings.RuntimeParams, map[string]string{
		"role":                          "none",
		"default_transaction_read_only": "off",
		"search_path":                   "pg_catalog",
		"statement_timeout":             "0",
		"session_replication_role":      "replica",
		"session_preload_libraries":     "",
		"local_preload_libraries":       "",
		"client_encoding":               "UTF8",
	})
	return pgx.ConnectConfig(ctx, settings)
}
