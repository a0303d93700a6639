package control

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/pgctl/pgctl/node/model"
)

// queryTimeout bounds every exchange with the server, so that one that hangs does not hang us.
const queryTimeout = time.Second

// sessionSettings keep users' defaults from changing what our sessions do.
func (i *Instance) sessionSettings(name string) map[string]string {
	s := map[string]string{
		"application_name":                    name,
		"synchronous_commit":                  "local",
		"statement_timeout":                   "5s",
		"lock_timeout":                        "500ms", // before patience ends the session: while a catalog is locked there is no new one
		"idle_in_transaction_session_timeout": "0",
		"idle_session_timeout":                "0",
		"default_transaction_read_only":       "off",
		"default_transaction_isolation":       "read committed",
		"search_path":                         "pg_catalog",
		"client_encoding":                     "UTF8",
		"datestyle":                           "ISO",
		"jit":                                 "off",
		"standard_conforming_strings":         "on",
		"role":                                "none", // a database may be declared with one of fewer rights
		"session_preload_libraries":           "",     // and with a library that is not on every host
		"local_preload_libraries":             "",
	}
	if i.Version.Major >= 17 {
		s["event_triggers"] = "off"
		s["transaction_timeout"] = "0"
	}
	return s
}

// open opens a session of the agent over the local socket. The server must be the one of our data
// directory.
func (i *Instance) open(ctx context.Context, name, database string, extra map[string]string) (*pgx.Conn, error) {
	settings := i.sessionSettings(name)
	maps.Copy(settings, extra)
	conn, err := i.dial(ctx, database, settings)
	if pgErr, _ := asPgError(err); pgErr != nil && database == "postgres" && (pgErr.Code == codeNoDatabase || pgErr.Code == codeConnectionsDisabled) {
		conn, err = i.dial(ctx, "template1", settings) // somebody dropped or closed it; nothing could fail over otherwise
	}
	if err != nil {
		return nil, err
	}
	var dir string
	err = conn.QueryRow(ctx, "show data_directory").Scan(&dir)
	if err == nil && dir != i.PGData() {
		if real, e := filepath.EvalSymlinks(i.PGData()); e != nil || real != dir {
			err = model.Errorf(model.CodeConflict, "the server at %s has the data directory %s, not %s",
				i.socketPath(), dir, i.PGData())
		}
	}
	if err != nil {
		return nil, errors.Join(err, closeConn(conn))
	}
	return conn, nil
}

// Connect opens a session of the agent in which what users asked for is done: its commits wait for
// standbys, whatever a database's synchronous_commit says, and it has no time limits. The caller closes it.
func (i *Instance) Connect(ctx context.Context, database string) (*pgx.Conn, error) {
	return i.open(ctx, "pgctl-agent", database, map[string]string{
		"synchronous_commit": "on", "statement_timeout": "0", "lock_timeout": "0",
	})
}

// KeepDatabase brings the database postgres back on a leader where somebody has dropped or closed it, and says whether it had to:
// members look at their leader through it, and are rewound through it.
func (i *Instance) KeepDatabase(ctx context.Context) (bool, error) {
	conn, err := i.Connect(ctx, "postgres")
	if err != nil {
		return false, err
	}
	var repair string
	err = conn.QueryRow(ctx, `select case (select datallowconn and datconnlimit <> 0 from pg_database where datname = 'postgres')
		when true then '' when false then 'alter database postgres allow_connections true connection limit -1'
		else 'create database postgres template template0' end`).Scan(&repair)
	if repair != "" {
		_, err = conn.Exec(ctx, repair)
	}
	return repair != "" && err == nil, errors.Join(err, closeConn(conn))
}

func closeConn(c *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout/10)
	defer cancel()
	return c.Close(ctx)
}

// session runs f on the agent's own session, which is opened when it is needed. It is one of a WAL
// sender, since only that can be asked for the timeline of replay, and takes SQL as well. When the
// session turns out to be stale, f runs again on a new one.
func (i *Instance) session(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	select {
	case <-i.connLock:
		defer func() { i.connLock <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if i.conn != nil {
		err := f(ctx, i.conn)
		if err == nil || !i.conn.IsClosed() {
			return err
		}
		i.conn = nil
		if ctx.Err() != nil {
			return err
		}
	}
	conn, err := i.openSender(ctx)
	if err != nil {
		return err
	}
	if conn.Config().Database != "postgres" { // nobody could make a database while we stay in its template
		return errors.Join(f(ctx, conn), closeConn(conn))
	}
	i.conn = conn
	return f(ctx, conn)
}

// Codes of the server.
const (
	codeTooManyConnections  = "53300" // too_many_connections
	codeNoDatabase          = "3D000" // invalid_catalog_name
	codeConnectionsDisabled = "55000" // object_not_in_prerequisite_state: its datallowconn is false
)

// openSender opens a session of a WAL sender. PostgreSQL keeps no places for ours among those.
func (i *Instance) openSender(ctx context.Context) (conn *pgx.Conn, err error) {
	for range 10 {
		conn, err = i.open(ctx, "pgctl-agent", "postgres", map[string]string{"replication": "database"})
		if pgErr, ok := asPgError(err); !ok || pgErr.Code != codeTooManyConnections {
			return conn, err
		}
		if _, failed := i.MakeWay(ctx, 1); failed != nil {
			return nil, errors.Join(err, failed)
		}
	}
	return nil, err
}

// newSession runs f on a new session, within the context only.
func (i *Instance) newSession(
	ctx context.Context, extra map[string]string, f func(context.Context, *pgx.Conn) error,
) error {
	conn, err := i.open(ctx, "pgctl-probe", "postgres", extra)
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, conn), closeConn(conn))
}

// closeSession closes the agent's own session.
func (i *Instance) closeSession(ctx context.Context) {
	select {
	case <-i.connLock:
	case <-ctx.Done():
		return
	}
	if i.conn != nil {
		_ = closeConn(i.conn) // it may be broken, which is why it is closed
		i.conn = nil
	}
	i.connLock <- struct{}{}
}

// queryStrings are the rows of a query with one column of text.
func (i *Instance) queryStrings(ctx context.Context, sql string, args ...any) (rows []string, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		got, err := c.Query(ctx, sql, args...)
		if err != nil {
			return err
		}
		rows, err = pgx.CollectRows(got, pgx.RowTo[string])
		return err
	})
	return rows, err
}

// exec runs a statement on the agent's own session.
func (i *Instance) exec(ctx context.Context, sql string, args ...any) error {
	return i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, sql, args...)
		return err
	})
}

// Show is the value of a setting as a new session sees it.
func (i *Instance) Show(ctx context.Context, setting string) (value string, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	err = i.newSession(ctx, nil, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, "select current_setting($1)", setting).Scan(&value)
	})
	return value, err
}

// Close ends the agent's session and waits for a write of HealthProbe, a second at most: a hung disk
// does not hang us. Postgres goes on.
func (i *Instance) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	i.closeSession(ctx)
	i.probeMu.Lock()
	defer i.probeMu.Unlock()
	if i.diskProbe != nil {
		select {
		case <-i.diskProbe:
		case <-ctx.Done():
		}
	}
	return nil
}

// asPgError is the server's answer if an error is one.
func asPgError(err error) (*pgconn.PgError, bool) {
	return errors.AsType[*pgconn.PgError](err)
}
