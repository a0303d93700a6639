package instance

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

// startupTracker follows a standby from its start until it accepts connections. A standby may never get there
// without more WAL, yet it must take part in an election; its position is then read from the WAL files.
type startupTracker struct {
	env
	starting atomic.Bool // a standby was started and has not been observed running

	mu          sync.Mutex
	recovery    control.StartupMonitor
	detachedPID int            // postmaster that was started without an upstream and has had none since
	walEnd      model.Position // end of WAL according to the files
	walEndPID   int            // postmaster that was running when walEnd was read, or 0
}

// earlyExit returns the error of a previous start that appeared to succeed. The start step does not wait for a
// standby to accept connections, so its exit is noticed only at the next start. crashed is false if pgctl has
// stopped PostgreSQL since.
func (t *startupTracker) earlyExit(crashed bool) error {
	if t.starting.Swap(false) && crashed {
		return t.pg.StartupFailure()
	}
	return nil
}

// markDetached records that the running postmaster was started without an upstream.
func (t *startupTracker) markDetached() {
	pid, _, _, _ := t.pg.Processes.Find(t.pg.PGData())
	t.mu.Lock()
	defer t.mu.Unlock()
	t.detachedPID = pid
}

// markAttached must be called before the instance is given an upstream.
func (t *startupTracker) markAttached() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.detachedPID = 0
}

// readWALEnd determines the end of WAL from the files in pg_wal.
func (t *startupTracker) readWALEnd(ctx context.Context) error {
	pid, _, _, _ := t.pg.Processes.Find(t.pg.PGData())
	end, err := t.pg.EndOfWAL(ctx)
	if err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.walEnd = end
	t.walEndPID = pid
	return nil
}

// stoppedEnd returns what readWALEnd has found since PostgreSQL last ran, or an unknown position.
func (t *startupTracker) stoppedEnd() model.Position {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.walEndPID != 0 {
		return model.Position{}
	}
	return t.walEnd
}

// forgetStoppedEnd must be called before PostgreSQL can write WAL, and whenever it is seen to run.
func (t *startupTracker) forgetStoppedEnd() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.walEndPID == 0 {
		t.walEnd = model.Position{}
	}
}

// observe detects a starting standby that is waiting for more WAL. After readWALEnd it is presented as running and
// fully replayed. That is true only if no WAL can arrive, so the postmaster must have started without an upstream.
func (t *startupTracker) observe(obs *node.Observation, seen *control.Observation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	obs.WALWait = t.recovery.StalledFor(t.pg, t.now())
	if obs.WALWait == 0 {
		return
	}

	if t.recovery.HasReceiver {
		obs.Receiver = "connects"
	}
	obs.Detail = "waiting for more WAL before accepting connections: a long transaction was open at the last checkpoint"
	switch {
	case obs.Upstream != "":
	case t.detachedPID != seen.PID:
		obs.Upstream = ha.UnknownUpstream
	case t.walEndPID == seen.PID:
		obs.State = ha.Running
		obs.WALWait = 0
		obs.NeedsWAL = true
		seen.InRecovery = true
		seen.AtEnd = true
		seen.Timeline = t.walEnd.Timeline
		seen.End = t.walEnd
		seen.Replay = t.walEnd.LSN
	}
}
