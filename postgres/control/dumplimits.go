package control

import (
	"context"

	"github.com/pgctl/pgctl/postgres/session"
)

const dumpCheckName = "pgctl dump check"

// CheckDumpLocks fails with model.ErrPermanent if pg_dump would fill the table of locks, which all sessions share.
func (h *Handle) CheckDumpLocks(ctx context.Context) error {
	conn, err := h.OpenBackend(ctx, dumpCheckName, "postgres", nil)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing is pending

	databases, err := session.Column[string](ctx, conn,
		"select datname::text from pg_database where datallowconn and datconnlimit <> -2")
	if err != nil {
		return err
	}

	for _, database := range databases {
		if err := h.checkDumpLocksIn(ctx, database); err != nil {
			return err
		}
	}
	return nil
}

func (h *Handle) checkDumpLocksIn(ctx context.Context, database string) error {
	conn, err := h.OpenBackend(ctx, dumpCheckName, database, nil)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing is pending

	return session.CheckLocks(ctx, conn, "a dump", session.DumpedTablesSQL)
}

// RecoveryConflicts returns how many queries a standby has canceled in order to replay WAL. A session adds its own when
// it ends.
func (h *Handle) RecoveryConflicts(ctx context.Context) (count int64, err error) {
	conn, err := h.OpenBackend(ctx, dumpCheckName, "postgres", nil)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing is pending

	err = conn.QueryRow(ctx, "select coalesce(sum(conflicts), 0)::bigint from pg_stat_database").Scan(&count)
	return count, err
}
