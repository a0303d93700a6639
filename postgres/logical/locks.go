package logical

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
)

const (
	lockNotAvailable = "55P03"
	deadlockDetected = "40P01"
)

// isBusy reports whether an attempt was given up so that applications need not wait.
func isBusy(err error) bool {
	return hasCode(err, lockNotAvailable, deadlockDetected) || errors.Is(err, errBehind)
}

// lockSQL returns statements that lock a table, and keep its users waiting for at most patience if they fail. The first
// lock holds up neither reads nor writes, and is awaited long enough for PostgreSQL to cancel an autovacuum.
func lockSQL(name, mode, patience string) string {
	return "set local lock_timeout = '3s'; lock table only " + name + " in share update exclusive mode;" +
		"set local lock_timeout = '" + patience + "'; lock table only " + name + " in " + mode + " mode;"
}

// whileBusy repeats an attempt with more patience. All are below deadlock_timeout, so that it is pgctl that yields.
func whileBusy(ctx context.Context, attempt func(patience string) error) (err error) {
	for _, patience := range []string{"50ms", "100ms", "200ms", "400ms"} {
		if err = attempt(patience); !isBusy(err) {
			break
		}
		_ = clock.Sleep(ctx, 200*time.Millisecond) // the next attempt fails
	}
	return err
}

// beginReadSQL begins a transaction in which a table cannot be altered. Its first query takes the snapshot.
func beginReadSQL(name string) string {
	return beginSnapshotSQL + "lock table only " + name + " in access share mode;"
}

// snapshotBetweenWrites leaves c in a transaction whose snapshot was taken while nobody wrote to a table. That is the
// only way to tie a snapshot to a position in the stream of an existing slot. Before the writes go on, it calls
// meanwhile in the transaction that holds them up, which it then commits.
func (c *client) snapshotBetweenWrites(ctx context.Context, name string, meanwhile func(holder *client) error) error {
	holder, err := c.open(ctx, c.database)
	if err != nil {
		return err
	}
	defer holder.close()

	attempt := func(patience string) error {
		if err := c.exec(ctx, beginReadSQL(name)); err != nil {
			return err
		}
		const begin = "begin; set local idle_in_transaction_session_timeout = '3s';" // should this process hang
		if err := holder.exec(ctx, begin+lockSQL(name, "share", patience)); err != nil {
			return err
		}
		if err := c.exec(ctx, "select"); err != nil {
			return err
		}
		if err := meanwhile(holder); err != nil {
			return err
		}
		return holder.exec(ctx, "commit")
	}

	return whileBusy(ctx, func(patience string) error {
		err := c.wrap(attempt(patience))
		if err != nil {
			holder.rollBack(ctx)
			c.rollBack(ctx)
		}
		return err
	})
}
