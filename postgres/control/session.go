package control

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// queryTimeout bounds each exchange with PostgreSQL, so that a hung instance cannot block the agent.
const queryTimeout = time.Second

// exchangeTimeout returns queryTimeout, or more on an overloaded host. What times out would only be repeated.
func (h *Handle) exchangeTimeout() time.Duration {
	if h.Stretch == nil {
		return queryTimeout
	}
	return h.Stretch(queryTimeout)
}

// lockWaitTime is long enough for the lock_timeout of the agent's session to end a statement.
const lockWaitTime = 600 * time.Millisecond

// Open opens a superuser session with the application_name name. It has the settings of session.Agent, which extra
// overrides. If superusers have taken even the reserved connections, a WAL sender serves the session (fact P14), and
// only the simple query protocol works. The caller must close the session.
func (h *Handle) Open(ctx context.Context, name, database string, extra session.Settings) (*pgx.Conn, error) {
	profile := session.Agent(name, h.Version.Major).With(extra)
	conn, err := h.openProfile(ctx, database, profile)
	if session.IsTooManyConnections(err) {
		return h.openProfile(ctx, database, profile.InWALSender())
	}
	return conn, err
}

// OpenBackend is like Open, but never takes a WAL sender: it fails if max_connections is used up.
func (h *Handle) OpenBackend(ctx context.Context, name, database string, extra session.Settings) (*pgx.Conn, error) {
	return h.openProfile(ctx, database, session.Agent(name, h.Version.Major).With(extra))
}

// OpenForRows is like OpenBackend, and admits any number of rows from COPY, each of at most maxRow bytes.
func (h *Handle) OpenForRows(
	ctx context.Context, name, database string, extra session.Settings, maxRow int,
) (*pgx.Conn, error) {
	return h.openProfile(ctx, database, session.Agent(name, h.Version.Major).With(extra).ForRows(maxRow))
}

// OpenForQuery logs in as config.QueryRole, which must exist. The caller must limit the time of its statements.
func (h *Handle) OpenForQuery(ctx context.Context, database string) (*pgx.Conn, error) {
	cfg, err := h.localLogin(config.QueryRole, database)
	if err != nil {
		return nil, err
	}
	return session.Open(ctx, cfg, session.Query())
}

// OpenForPerson is like OpenForQuery, but logs in as a client does: over TLS, at the address of this host. The caller
// must have a session in the instance, which proves that no other process has its port.
func (h *Handle) OpenForPerson(ctx context.Context, address, database, name, token string) (*pgx.Conn, error) {
	cfg, err := h.localLogin(name, database)
	if err != nil {
		return nil, err
	}

	cfg.Host = address
	cfg.DialFunc = new(net.Dialer).DialContext
	cfg.TLSConfig = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // the connection does not leave this host
	cfg.Password = token
	return session.Open(ctx, cfg, session.Query())
}

// openProfile connects over the Unix socket and verifies that it reached this instance's data directory.
func (h *Handle) openProfile(ctx context.Context, database string, profile session.Profile) (*pgx.Conn, error) {
	conn, err := h.dial(ctx, database, profile)
	pgErr, ok := asPgError(err)
	if ok && database == "postgres" && (pgErr.Code == codeNoDatabase || pgErr.Code == codeConnectionsDisabled) {
		conn, err = h.dial(ctx, "template1", profile) // failover must work without database postgres
	}
	if err != nil {
		return nil, err
	}

	var dir string
	err = conn.QueryRow(ctx, "show data_directory").Scan(&dir)
	if err == nil && !h.isOwnData(dir) {
		err = model.Errorf(model.CodeConflict, "PostgreSQL at %s uses data directory %s, expected %s",
			h.socketPath(), dir, h.PGData())
	}
	if err != nil {
		return nil, errors.Join(err, closeConn(conn))
	}
	return conn, nil
}

// Connect opens a superuser session for changes that users requested. It has synchronous_commit on,
// regardless of database defaults, and no timeouts. The caller must close it.
func (h *Handle) Connect(ctx context.Context, database string) (*pgx.Conn, error) {
	return h.connect(ctx, database, "0")
}

func (h *Handle) connect(ctx context.Context, database, lockTimeout string) (*pgx.Conn, error) {
	return h.Open(ctx, "pgctl-agent", database, session.Settings{
		"synchronous_commit": "on", "statement_timeout": "0", "lock_timeout": lockTimeout,
	})
}

// Alter calls change with a session like that of Connect, and returns its results. The session waits at most two
// seconds for a lock, so that an open transaction that has altered a role cannot hold up the caller. The changes are
// returned even with an error: Alter opens no transaction.
func (h *Handle) Alter(
	ctx context.Context, database string, change func(*pgx.Conn) ([]string, error),
) (changes []string, err error) {
	conn, err := h.connect(ctx, database, "2s")
	if err != nil {
		return nil, err
	}

	changes, err = change(conn)
	return changes, errors.Join(err, conn.Close(ctx))
}

func closeConn(c *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout/10)
	defer cancel()
	return c.Close(ctx)
}

// session runs f on the agent's persistent session, opening it if necessary. If the connection turns out to
// be closed, f runs again on a new one. Like that of Open, the session may be served by a WAL sender.
func (i *Instance) session(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, i.exchangeTimeout())
	defer cancel()

	select {
	case <-i.connLock:
		defer func() { i.connLock <- struct{}{} }()
	case <-ctx.Done():
		return ctx.Err()
	}

	// A deadline closes the connection, which could not be opened again while a catalog is locked. So a statement that
	// begins late still gets the time to fail by its lock_timeout.
	if i.conn != nil && ctx.Err() == nil {
		ctx, cancel = extendDeadline(ctx, lockWaitTime)
		defer cancel()
	}
	return i.useSession(ctx, f)
}

// extendDeadline returns a context like parent, which has a deadline, but with at least minimum left until it.
func extendDeadline(parent context.Context, minimum time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), minimum)
	original, _ := parent.Deadline()
	if extended, _ := ctx.Deadline(); extended.Before(original) {
		return parent, cancel
	}

	stop := context.AfterFunc(parent, func() {
		if errors.Is(parent.Err(), context.Canceled) {
			cancel()
		}
	})
	return ctx, func() {
		stop()
		cancel()
	}
}

// patientSession is like session, but f continues after a timeout, and so the connection survives. If it returns an
// error, f may still be running.
func (i *Instance) patientSession(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, i.exchangeTimeout())
	defer cancel()

	select {
	case <-i.connLock:
	case <-ctx.Done():
		return ctx.Err()
	}

	query := &attempt{}
	i.query.Store(query)
	query.start(func(ctx context.Context) error {
		defer func() { i.connLock <- struct{}{} }()
		return i.useSession(ctx, f)
	})
	return query.await(ctx)
}

// useSession is the part of session that needs connLock.
func (i *Instance) useSession(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	i.leaveSender(ctx)
	if i.conn != nil {
		err := f(ctx, i.conn)
		if pgErr, ok := asPgError(err); ok && pgErr.Code == codeNoPrivilege { // its role is no longer a superuser
			_ = closeConn(i.conn)
		}
		if err == nil || !i.conn.IsClosed() {
			return err
		}
		i.conn = nil
		if ctx.Err() != nil {
			return err
		}
	}

	i.replayed = replayTimeline{} // the data may have been rewound
	conn, err := i.openSession(ctx)
	if err != nil {
		return err
	}
	if conn.Config().Database != "postgres" { // staying connected to template1 would block CREATE DATABASE
		return errors.Join(f(ctx, conn), closeConn(conn))
	}
	i.conn = conn
	release, _, _ := strings.Cut(conn.PgConn().ParameterStatus("server_version"), " ")
	i.release.Store(&release)
	return f(ctx, conn)
}

// openSession opens the agent's session in a backend or, if max_connections is used up, in a WAL sender. It needs
// connLock.
func (i *Instance) openSession(ctx context.Context) (*pgx.Conn, error) {
	i.connUntil = 0
	conn, err := i.OpenBackend(ctx, "pgctl-agent", "postgres", nil)
	if !session.IsTooManyConnections(err) {
		return conn, err
	}

	i.connUntil = clock.SinceBoot() + senderSessionTime
	profile := session.Agent("pgctl-agent", i.Version.Major).InWALSender()
	return i.openSender(ctx, func() (*pgx.Conn, error) { return i.openProfile(ctx, "postgres", profile) })
}

// senderSessionTime is how long the agent's session stays in a WAL sender before it tries for a backend again.
const senderSessionTime = time.Minute

// leaveSender moves the agent's session from a WAL sender, which pg_stat_replication lists as a standby, to a backend
// if that is due and possible. It needs connLock.
func (i *Instance) leaveSender(ctx context.Context) {
	if i.conn == nil || i.connUntil == 0 || clock.SinceBoot() < i.connUntil {
		return
	}
	i.connUntil = clock.SinceBoot() + senderSessionTime

	ctx, cancel := context.WithTimeout(ctx, queryTimeout/4)
	defer cancel()
	conn, err := i.OpenBackend(ctx, "pgctl-agent", "postgres", nil)
	if err != nil {
		return
	}
	if conn.Config().Database == "postgres" {
		conn, i.conn = i.conn, conn
		i.connUntil = 0
		i.replayed = replayTimeline{} // the old session may have belonged to an earlier postmaster
	}
	_ = closeConn(conn) // may already be broken
}

// SQLSTATE codes.
const (
	codeLimitExceeded       = "54000" // program_limit_exceeded
	codeNoLogin             = "28000" // invalid_authorization_specification: the role is missing or NOLOGIN
	codeNoPrivilege         = "42501" // insufficient_privilege
	codeNoDatabase          = "3D000" // invalid_catalog_name
	codeConnectionsDisabled = "55000" // object_not_in_prerequisite_state: its datallowconn is false
)

// openSender calls open, which may need a WAL sender. PostgreSQL reserves none for superusers, so it evicts a client's
// if necessary.
func (i *Instance) openSender(ctx context.Context, open func() (*pgx.Conn, error)) (conn *pgx.Conn, err error) {
	for range 10 {
		conn, err = open()
		if !session.IsTooManyConnections(err) {
			return conn, err
		}
		if _, failed := i.EnsureSenderCapacity(ctx, 1); failed != nil {
			return nil, errors.Join(err, failed)
		}
	}
	return nil, err
}

// newSession runs f on a temporary session. Unlike session, it adds no deadline to ctx.
func (h *Handle) newSession(
	ctx context.Context, extra session.Settings, f func(context.Context, *pgx.Conn) error,
) error {
	conn, err := h.Open(ctx, "pgctl-probe", "postgres", extra)
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, conn), closeConn(conn))
}

// closeSession closes the agent's persistent session.
func (i *Instance) closeSession(ctx context.Context) {
	if query := i.query.Load(); query != nil {
		query.cancel()
	}

	select {
	case <-i.connLock:
	case <-ctx.Done():
		return
	}
	if i.conn != nil {
		_ = closeConn(i.conn) // may already be broken
		i.conn = nil
	}
	i.connLock <- struct{}{}
}

// queryStrings returns the rows of a query with a single text column.
func (i *Instance) queryStrings(ctx context.Context, sql string, args ...any) (values []string, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) (err error) {
		values, err = session.Column[string](ctx, c, sql, args...)
		return err
	})
	return values, err
}

// queryValue runs a query for a single value in the agent's session.
func (i *Instance) queryValue(ctx context.Context, into any, sql string, args ...any) error {
	return i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, sql, args...).Scan(into)
	})
}

// exec runs a statement on the agent's persistent session.
func (i *Instance) exec(ctx context.Context, sql string, args ...any) error {
	return i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, sql, args...)
		return err
	})
}

// Show returns the value of a parameter as seen by a new session. If SQL has locked out both of the agent's roles, it
// asks the established session, so that a standby can still be promoted and then repair them.
func (i *Instance) Show(ctx context.Context, setting string) (value string, err error) {
	ctx, cancel := context.WithTimeout(ctx, i.exchangeTimeout())
	defer cancel()

	show := func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, "select current_setting($1)", setting).Scan(&value)
	}
	if err = i.newSession(ctx, nil, show); IsLockedOut(err) {
		err = i.session(ctx, show)
	}
	return value, err
}

// Close closes the agent's session and waits up to one second for pending probes. PostgreSQL keeps
// running. The error is always nil.
func (i *Instance) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	i.closeSession(ctx)
	i.loginProbe.cancel()
	_ = i.loginProbe.await(ctx) // their results no longer matter
	_ = i.diskProbe.await(ctx)
	return nil
}

func asPgError(err error) (*pgconn.PgError, bool) {
	return errors.AsType[*pgconn.PgError](err)
}
