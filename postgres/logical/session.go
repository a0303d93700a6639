// Package logical copies the databases of one PostgreSQL server to another, keeps them current by logical replication,
// and proves at a cutover that nothing is missing. The publisher may have any version from 12 on, and needs no
// superuser. Errors that no retry can fix have model.CodeRefused. None quotes a row or a password.
package logical

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/postgres/wal"
)

// OldestMajor is the oldest version of a publisher.
const OldestMajor = 12

const application = "pgctl-migration"

// Server is one side of a link. Of several addresses, the first primary is used.
type Server struct {
	Addresses []model.Address
	Login     source.Login
}

// formatSettings make the text of a value exact, and the same on both sides.
var formatSettings = map[string]string{"datestyle": "ISO", "intervalstyle": "postgres", "extra_float_digits": "3"}

// sessionSettings override the defaults of a role or database. Without row_security, a policy is an error instead of a
// filter.
var sessionSettings = map[string]string{
	"application_name":                    application,
	"statement_timeout":                   "0",
	"lock_timeout":                        "0",
	"row_security":                        "off",
	"jit":                                 "off",
	"idle_in_transaction_session_timeout": "0",
	"default_transaction_isolation":       "read committed",
	"xmloption":                           "content",
	"synchronous_commit":                  "on",
	"timezone":                            "UTC0",
	"bytea_output":                        "hex",
	"lc_monetary":                         "C",
	"array_nulls":                         "on",
}

// optionalSettingsSQL sets what only some versions have, or only a superuser may set. As a replica, a session fires no
// triggers. Its statements are not logged, since some hold passwords.
const optionalSettingsSQL = `select set_config(name, value, false) from pg_settings join (values
		('idle_session_timeout', '0'), ('transaction_timeout', '0'), ('session_replication_role', 'replica'),
		('log_statement', 'none'), ('log_min_error_statement', 'panic'), ('log_min_duration_statement', '-1'),
		('log_min_duration_sample', '-1'), ('log_transaction_sample_rate', '0'), ('pg_stat_statements.track', 'none')
	) v (name, value) using (name) where context = 'user' or current_setting('is_superuser')::bool`

// session is a connection to one database.
type session struct {
	*pgx.Conn
	server   Server // with only the address in use
	database string

	version            int // server_version_num
	superuser, standby bool
}

// dialer opens the connection of a session.
type dialer func(context.Context, *pgx.ConnConfig) (*pgx.Conn, error)

func (s Server) at(a model.Address) Server { return Server{[]model.Address{a}, s.Login} }

// dial connects to the first address, whatever its role.
func (s Server) dial(ctx context.Context, database string, connect dialer) (*session, error) {
	conn, err := s.Login.ConnectWith(s.Addresses[0], database, func(cfg *pgx.ConnConfig) (*pgx.Conn, error) {
		maps.Copy(cfg.RuntimeParams, formatSettings)
		maps.Copy(cfg.RuntimeParams, sessionSettings)
		return connect(ctx, cfg)
	})
	if err != nil {
		return nil, err
	}

	c := &session{Conn: conn, server: s, database: database}
	err = conn.QueryRow(ctx, `select current_setting('server_version_num')::int, current_setting('is_superuser')::bool,
		pg_is_in_recovery()`).Scan(&c.version, &c.superuser, &c.standby)
	if err == nil {
		err = c.exec(ctx, optionalSettingsSQL)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// dialAny is dial for work that concerns the whole server.
func (s Server) dialAny(ctx context.Context) (*session, error) {
	c, err := s.dial(ctx, "postgres", untrusted.Connect)
	if isDenied(err) {
		if c, other := s.dial(ctx, "template1", untrusted.Connect); other == nil {
			return c, nil
		}
	}
	return c, err
}

// isDenied reports whether a database does not exist, or does not admit the role.
func isDenied(err error) bool {
	const (
		invalidAuthorization = "28000"
		noPrivilege          = "42501"
		noDatabase           = "3D000"
	)

	e, ok := errors.AsType[*source.ConnectError](err)
	return ok && (e.Code() == invalidAuthorization || e.Code() == noPrivilege || e.Code() == noDatabase)
}

// primary connects to the primary, in any database.
func (s Server) primary(ctx context.Context) (*session, error) {
	var reasons []string
	for _, a := range s.Addresses {
		switch c, err := s.at(a).dialAny(ctx); {
		case err != nil:
			reasons = append(reasons, err.Error())
		case c.standby:
			c.close()
			reasons = append(reasons, a.String()+" is a standby")
		default:
			return c, nil
		}
	}
	return nil, model.Errorf(model.CodeUnavailable, "cannot connect: %s", strings.Join(reasons, "; "))
}

// open connects to another database of the same server.
func (c *session) open(ctx context.Context, database string) (*session, error) {
	return c.server.dial(ctx, database, untrusted.Connect)
}

// in calls use with a session in another database of the same server.
func (c *session) in(ctx context.Context, database string, use func(*session) error) error {
	other, err := c.open(ctx, database)
	if err != nil {
		return err
	}
	defer other.close()
	return other.wrap(use(other))
}

func (c *session) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.Close(ctx) // everything that matters has been committed
}

func (c *session) major() int { return c.version / 10000 }

func (c *session) exec(ctx context.Context, sql string, args ...any) error {
	_, err := c.Exec(ctx, sql, args...)
	return err
}

// wrap says where an error of PostgreSQL has occurred. It leaves out the message of a data exception, which may quote a
// value.
func (c *session) wrap(err error) error {
	e, ok := err.(*pgconn.PgError) //nolint:errorlint // one that is wrapped has its place already
	if !ok {
		return err
	}

	const dataException = "22" // a class
	const invalidParameterValue = "22023"
	if strings.HasPrefix(e.Code, dataException) && e.Code != invalidParameterValue {
		e.Message = "a value is invalid"
	}
	return fmt.Errorf("database %s at %s: %w", c.database, c.server.Addresses[0], e)
}

func scalar[T any](ctx context.Context, c *session, sql string, args ...any) (value T, err error) {
	err = c.QueryRow(ctx, sql, args...).Scan(&value)
	return value, c.wrap(err)
}

func column(ctx context.Context, c *session, sql string, args ...any) ([]string, error) {
	rows, _ := c.Query(ctx, sql, args...) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, pgx.RowTo[string])
	return all, c.wrap(err)
}

func structs[T any](ctx context.Context, c *session, sql string, args ...any) ([]T, error) {
	rows, _ := c.Query(ctx, sql, args...) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[T])
	return all, c.wrap(err)
}

// execAll runs the statements that a query returns.
func (c *session) execAll(ctx context.Context, query string, args ...any) error {
	statements, err := column(ctx, c, query, args...)
	for _, sql := range statements {
		if err := c.exec(ctx, sql); err != nil {
			return c.wrap(err)
		}
	}
	return err
}

func (c *session) timeline(ctx context.Context) (model.Timeline, error) {
	return scalar[model.Timeline](ctx, c, "select "+wal.TimelineSQL)
}

func quote(name string) string { return pgx.Identifier{name}.Sanitize() }

func literal(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

func refused(format string, args ...any) error {
	return model.Errorf(model.CodeRefused, format, args...)
}

// some lists the first few names.
func some(names []string) string {
	const limit = 10
	if len(names) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names, ", ")
}
