package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/pgctl/pgctl/node/model"
)

// Promote promotes a standby to exactly this timeline, by filling the numbers before it, and returns
// when it is no longer in recovery. Nothing when it is there already; CodeConflict when the number
// cannot be had, or another one was taken. Replay of what was received comes first: see ReplayUnblock.
func (i *Instance) Promote(ctx context.Context, to model.Timeline) error {
	recovering, at, err := i.recoveryState(ctx)
	if isStartingUp(err) { // it takes no sessions before it has more log: see Startup
		var control ControlData
		control, err = i.ControlData(ctx)
		recovering, at = true, max(control.Timeline, control.MinRecovery.Timeline) // and whatever has a history since is skipped
	}
	if err != nil {
		return err
	}
	if !recovering {
		return i.checkTimeline(at, to)
	}
	if at >= to {
		return model.Errorf(model.CodeConflict, "%s is on timeline %d already, and cannot be promoted to %d",
			i.Name, at, to).WithHint("order a higher timeline")
	}
	if err := i.writePlaceholders(at, to); err != nil {
		return err
	}
	if err := i.signalPromote(); err != nil {
		return fmt.Errorf("promote %s: %w", i.Name, err)
	}
	polls := 0
	err = i.wait(ctx, func() (bool, error) {
		// The control file tells in the same moment, and takes no processor from the server. It does not tell of its end.
		control, readErr := i.ControlData(ctx)
		if polls++; readErr == nil && control.State == "in archive recovery" && polls%50 != 0 {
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

// signalPromote tells the server to promote itself, as pg_promote does, which would need a session.
func (i *Instance) signalPromote() error {
	file, err := os.OpenFile(i.file("promote"), os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = file.Close()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return i.signal(syscall.SIGUSR1)
}

// isStartingUp says whether a server refused a session because it is starting up.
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
		if err := c.QueryRow(ctx, "select pg_is_in_recovery()").Scan(&recovering); err != nil {
			return err
		}
		_, at, _, err = identify(ctx, c)
		return err
	})
	return recovering, at, err
}
