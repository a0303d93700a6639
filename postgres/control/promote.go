package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Promote promotes a standby to exactly the given timeline and waits for recovery to end. It does nothing if
// the instance is already a primary on that timeline, and returns model.CodeConflict if the timeline is
// unavailable or PostgreSQL chose another. PostgreSQL first replays all received WAL; see UnblockReplay.
func (i *Instance) Promote(ctx context.Context, to model.Timeline) error {
	recovering, at, err := i.recoveryState(ctx)
	if isStartingUp(err) { // it may never accept connections without more WAL; see StartupMonitor
		var control wal.ControlData
		control, err = i.ControlData(ctx)
		recovering = true
		at = max(control.Timeline, control.MinRecovery.Timeline) // existing history files are kept
	}
	if err != nil {
		return err
	}

	if !recovering {
		return i.checkTimeline(at, to)
	}
	if at >= to {
		return model.Errorf(model.CodeConflict, "%s is already on timeline %d and cannot be promoted to timeline %d",
			i.Name, at, to).WithHint("promote to a higher timeline")
	}

	if err := i.writePlaceholders(at, to); err != nil {
		return err
	}
	if err := i.signalPromote(); err != nil {
		return fmt.Errorf("promote %s: %w", i.Name, err)
	}

	polls := 0
	err = i.wait(ctx, func() (bool, error) {
		// pg_control shows the promotion as early as a query would, and takes no CPU from PostgreSQL. It does
		// not show a crash, so query occasionally as well.
		control, readErr := i.ControlData(ctx)
		polls++
		if readErr == nil && control.State == "in archive recovery" && polls%50 != 0 {
			return false, nil
		}

		recovering, at, err = i.recoveryState(ctx)
		if isStartingUp(err) {
			return false, nil
		}
		return err == nil && !recovering, err
	})
	if err != nil {
		return fmt.Errorf("promote %s: %w", i.Name, err)
	}
	return i.checkTimeline(at, to)
}

// signalPromote requests promotion as pg_promote does, but without needing a session.
func (i *Instance) signalPromote() error {
	file, err := i.Files().OpenFile(i.file("promote"), os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = file.Close()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return i.signal(syscall.SIGUSR1)
}

// isStartingUp reports whether err is PostgreSQL's cannot_connect_now.
func isStartingUp(err error) bool {
	pgErr, refused := asPgError(err)
	return refused && pgErr.Code == "57P03"
}

func (i *Instance) checkTimeline(at, to model.Timeline) error {
	if at == to {
		return nil
	}
	return model.Errorf(model.CodeConflict, "%s is a primary on timeline %d, not on %d", i.Name, at, to)
}

func (i *Instance) recoveryState(ctx context.Context) (recovering bool, at model.Timeline, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		var replay uint64
		err := c.QueryRow(ctx, `select case when pg_is_in_recovery() then 0 else `+wal.TimelineSQL+` end,
			coalesce(pg_last_wal_replay_lsn() - '0/0', 0)`).Scan(&at, &replay)
		recovering = at == 0
		if err == nil && recovering {
			at, _, err = i.standbyEnd(ctx, c, 0, model.LSN(replay))
		}
		return err
	})
	return recovering, at, err
}
