package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/detach"
	"github.com/pgctl/pgctl/postgres/session"
)

// sandboxSettings returns the settings that the base backup in p.dataDir needs, and those of its source. The settings
// of extensions are the source's: they may be secret, so a Restore, which is on a command line, cannot have them.
func (p replayer) sandboxSettings(ctx context.Context) (settings, source map[string]string, err error) {
	data, controlErr := control.ReadControlData(ctx, p.Bin, p.dataDir)
	major, err := control.MajorOf(p.dataDir)
	if err := errors.Join(controlErr, err); err != nil {
		return nil, nil, err
	}

	conf, _ := os.ReadFile(filepath.Join(p.dataDir, "postgresql.conf")) // recovery can do without
	source = config.ParseLines(string(conf))
	parameters := maps.Clone(source)
	// This host may lack the source's libraries, and the restored cluster starts with its own in any case.
	delete(parameters, "shared_preload_libraries")
	maps.Copy(parameters, p.Parameters)

	settings = config.Sandbox{Major: major, Parameters: parameters, Replayed: data.PrimaryLimits}.Settings()
	settings["max_wal_size"] = walLimit(p.dataDir, data.SegmentSize)
	settings["min_wal_size"] = settings["max_wal_size"] // the default is too low for large segments
	return settings, source, nil
}

// detach keeps the promoted data from acting as its source.
func (s *server) detach(ctx context.Context, post PostRestore) (err error) {
	conn, err := s.sharedSession(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()

	if _, err := detach.DisableSubscriptions(ctx, conn); err != nil {
		return err
	}

	sourcePort, _ := strconv.Atoi(s.source["port"]) // 0 if unknown
	return detach.Promoted{
		Connect:      s.session,
		SourcePort:   sourcePort,
		Port:         post.Port,
		CronDatabase: cmp.Or(post.CronDatabase, s.source["cron.database_name"]),
		CronHost:     s.source["cron.host"],
	}.Adopt(ctx, conn)
}

// openDatabasesSQL lists the databases that admit a session.
const openDatabasesSQL = "select datname::text from pg_database where datallowconn and datconnlimit <> -2"

// rawDatabaseNames returns the result of openDatabasesSQL, whatever the encodings of the names are.
func (s *server) rawDatabaseNames(ctx context.Context) (names []string, err error) {
	conn, err := s.sharedSession(ctx)
	if err != nil {
		return nil, err
	}

	if _, err = conn.Exec(ctx, "set client_encoding = SQL_ASCII"); err == nil {
		err = conn.QueryRow(ctx, "select array("+openDatabasesSQL+")").Scan(&names)
	}
	return names, errors.Join(err, conn.Close(ctx))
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
	return fmt.Sprintf("host=%s port=5432 user=%s options='%s'", s.dir, config.AgentRole, session.DumpOptions)
}

// session connects as a superuser, without the defaults of the database and without firing triggers.
func (s *server) session(ctx context.Context, database string) (*pgx.Conn, error) {
	return s.open(ctx, database, session.Sandbox())
}

func (s *server) open(ctx context.Context, database string, profile session.Profile) (*pgx.Conn, error) {
	settings, err := pgx.ParseConfig(fmt.Sprintf("host=%s port=5432 user=%s", s.dir, config.AgentRole))
	if err != nil {
		return nil, err
	}

	settings.Database = database
	return session.Open(ctx, settings, profile)
}
