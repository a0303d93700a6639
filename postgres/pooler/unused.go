package pooler

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
)

// CloseIfDeserted closes the connections to a database if it has no client and none of them is in use or logging in.
// It reports whether it did. With an error, true means only that it tried.
func (p Process) CloseIfDeserted(ctx context.Context, database string) (closed bool, err error) {
	inUse := func(pool map[string]string) bool {
		return pool["database"] == database && slices.ContainsFunc(
			[]string{"cl_active", "cl_waiting", "sv_active", "sv_login"}, func(n string) bool { return pool[n] != "0" })
	}

	argument := database // has at most 63 bytes, including any quotes
	if strings.Trim(database, "0123456789_abcdefghijklmnopqrstuvwxyz") != "" {
		argument = quote(database)
	}

	err = p.withConsole(ctx, func(c console) error {
		pools, err := c.exchange(&pgproto3.Query{String: "SHOW POOLS"})
		closed = err == nil && !slices.ContainsFunc(pools, inUse)
		if closed {
			_, err = c.exchange(&pgproto3.Query{String: "RECONNECT " + argument})
		}
		return err
	})
	return closed, err
}

// CloseLookup closes one idle connection of user, the role that runs auth_query, to a database.
//
// PgBouncer 1.18 has no command or timeout for the connections of one role, and if PostgreSQL ended one, it could fail
// a login that has just taken it. But PgBouncer closes a connection whose client leaves in a transaction.
func (p Process) CloseLookup(ctx context.Context, user, database string) error {
	return p.withSession(ctx, user, database, func(c console) error {
		_, err := c.exchange(&pgproto3.Query{String: "BEGIN"})
		return err
	})
}
