package control

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/collation"
	"github.com/pgctl/pgctl/postgres/session"
)

// CompareCollations runs collation.Compare in the agent's session.
func (i *Instance) CompareCollations(ctx context.Context) (libraries string, mismatch bool, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) (err error) {
		libraries, mismatch, err = collation.Compare(ctx, c)
		return err
	})
	return libraries, mismatch, err
}

// ConnectForIndexes opens a session like Connect for long statements. PostgreSQL ends them soon after the session is
// closed, so that none can hold up replay. They fire no event triggers.
func (i *Instance) ConnectForIndexes(ctx context.Context, database string) (*pgx.Conn, error) {
	return i.Open(ctx, "pgctl-collations", database, session.Settings{
		"synchronous_commit":               "on",
		"statement_timeout":                "0",
		"lock_timeout":                     "0",
		"client_connection_check_interval": "50ms",
		"session_replication_role":         "replica",
	})
}
