package control

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/session"
)

// ConnectMonitor opens a superuser session for reading statistics, with short timeouts. The caller must close it.
//
// The statistics views mix text from databases with different encodings, so the session neither converts nor validates
// text: results may be invalid UTF-8. pgx then refuses its simple protocol, so queries must select another mode.
func (i *Handle) ConnectMonitor(ctx context.Context) (*pgx.Conn, error) {
	profile := session.Agent("pgctl-monitor", i.Version.Major).With(session.Settings{
		"plan_cache_mode": "force_generic_plan",
		// A statement per second would flood a log that is meant for the application's.
		"log_statement":              "none",
		"log_duration":               "off",
		"log_min_duration_statement": "-1",
	})
	conn, err := i.openProfile(ctx, "postgres", profile) // a WAL sender has only the simple protocol
	if err != nil {
		return nil, err
	}

	if _, err := conn.Exec(ctx, "set client_encoding = 'SQL_ASCII'"); err != nil {
		return nil, errors.Join(err, closeConn(conn))
	}
	return conn, nil
}

// adviceApplication is the application_name of ConnectAdvice. Like a dump, it gives way to WAL replay.
const adviceApplication = "pgctl-advice"

// ConnectAdvice opens a read-only superuser session for reading the catalog of a database. A statement may take three
// seconds and wait half a second for a lock, and UnblockReplay terminates it. The caller must close it.
func (i *Handle) ConnectAdvice(ctx context.Context, database string) (*pgx.Conn, error) {
	return i.open(ctx, adviceApplication, database, session.Settings{
		"statement_timeout":               "3s",
		"default_transaction_read_only":   "on",
		"max_parallel_workers_per_gather": "0",
	})
}

// ConnectPrewarm opens a superuser's session for listing and loading hot blocks. Its timeouts keep it from holding up
// replay. It fails if max_connections is used up. The caller must close it.
func (i *Handle) ConnectPrewarm(ctx context.Context, database string) (*pgx.Conn, error) {
	return i.openProfile(ctx, database, session.Agent("pgctl-prewarm", i.Version.Major).With(session.Settings{
		"statement_timeout":        "1s",
		"lock_timeout":             "10ms",
		"pg_stat_statements.track": "none",
	}))
}
