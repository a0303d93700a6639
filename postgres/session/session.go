// Package session opens pgctl's connections to PostgreSQL, and quotes text for them.
//
// The owners of a database or role can give it defaults that break a client or make it run their code. Settings in the
// startup message take precedence over those, so every session has a Profile, and all profiles that run pgctl's SQL
// build on one list of safe settings.
package session

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/untrusted"
)

// Settings maps the names of parameters, in lower case, to their values.
type Settings map[string]string

// Profile says how to open a kind of session. Its methods return changed copies.
type Profile struct {
	settings Settings // for the startup message, which fails if the server or the role does not accept one
	// setup has statements for the settings that depend on the version or the role. They are sent one by one, since the
	// WAL sender of PostgreSQL 12.3 rejects a query with several.
	setup []string

	inherits  bool // application_name and options of the connection string apply
	unbounded bool // for a job, which runs as the cluster's OS user and within its memory
	maxRow    int  // see ForRows
}

// With adds or replaces settings.
func (p Profile) With(settings Settings) Profile {
	merged := Settings{}
	maps.Copy(merged, p.settings)
	maps.Copy(merged, settings)
	p.settings = merged
	return p
}

// InWALSender has a WAL sender serve the session, so that it takes none of max_connections. It accepts replication
// commands as well as SQL, but only in the simple query protocol.
func (p Profile) InWALSender() Profile { return p.With(Settings{"replication": "database"}) }

// InJob lifts the limits that protect the daemon from large responses.
func (p Profile) InJob() Profile {
	p.unbounded = true
	return p
}

// ForRows admits any number of rows from COPY, each of at most limit bytes.
func (p Profile) ForRows(limit int) Profile {
	p.maxRow = limit
	return p
}

// Open connects to the server that config names, and leaves config unchanged. Unless the profile is that of a job, the
// connection has the limits of untrusted.Connect. If the server refuses the session, the error wraps a
// *pgconn.PgError. It does not retry.
func Open(ctx context.Context, config *pgx.ConnConfig, p Profile) (*pgx.Conn, error) {
	config = config.Copy()
	config.RuntimeParams = p.startupParameters(config.RuntimeParams)
	if p.settings["replication"] != "" {
		config.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	}
	if strings.HasPrefix(config.Host, "@") {
		useAbstractSocket(config)
	}

	conn, err := p.connect(ctx, config)
	if err != nil {
		return nil, err
	}
	for _, sql := range p.setup {
		if err := conn.PgConn().Exec(ctx, sql).Close(); err != nil {
			return nil, errors.Join(err, conn.Close(ctx))
		}
	}
	return conn, nil
}

// useAbstractSocket does what libpq does with such a host. pgx would take it for a name.
func useAbstractSocket(config *pgx.ConnConfig) {
	config.TLSConfig = nil
	config.Fallbacks = nil
	config.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("%s/.s.PGSQL.%d", config.Host, config.Port))
	}
}

// IsTooManyConnections reports whether a session was refused because a limit on connections is reached.
func IsTooManyConnections(err error) bool {
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pgErr.Code == "53300"
}

// startupParameters drops the rest of what pgx has parsed: that comes from the environment, or is an option of libpq
// that pgx does not know.
func (p Profile) startupParameters(parsed map[string]string) map[string]string {
	parameters := map[string]string{}
	for name, value := range parsed {
		if p.inherits && (name == "application_name" || name == "options") {
			parameters[name] = value
		}
	}
	maps.Copy(parameters, p.settings)
	return parameters
}

func (p Profile) connect(ctx context.Context, config *pgx.ConnConfig) (*pgx.Conn, error) {
	switch {
	case p.unbounded:
		return pgx.ConnectConfig(ctx, config) //nolint:forbidigo // not in the daemon
	case p.maxRow > 0:
		return untrusted.ConnectForCopy(ctx, config, p.maxRow)
	default:
		return untrusted.Connect(ctx, config)
	}
}

// Quote returns an SQL identifier in double quotes. It joins several parts, such as a schema and a table, with dots.
func Quote(parts ...string) string { return pgx.Identifier(parts).Sanitize() }

// Literal returns text as an SQL string constant, whatever standard_conforming_strings is.
func Literal(text string) string {
	quoted := "'" + strings.ReplaceAll(text, "'", "''") + "'"
	if strings.Contains(text, `\`) {
		return "E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted
}
