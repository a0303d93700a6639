package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// budgetScenarios fill disks in ways for which no failover would help.
func budgetScenarios() []Scenario {
	outage := Scenario{
		Name: "repository outage that fills all disks", NoFailover: true, MaxGap: time.Minute, spoils: true,
		causes: codes{"primary-disk-full"}, fault: fillDisksWithWAL,
	}
	onExt4 := outage
	onExt4.Name += ", on ext4"
	onExt4.fileSystem = hosts.Ext4

	return []Scenario{outage, onExt4, {
		Name: "table that fills all disks", NoFailover: true, MaxGap: time.Minute, spoils: true,
		causes: codes{"primary-disk-full"}, fault: fillDisksWithTable,
	}, {
		Name: "read-only primary without its daemon", NoFailover: true, MaxGap: time.Minute, spoils: true,
		causes: codes{"primary-disk-full"}, fault: stopDaemonWhileReadOnly,
	}, {
		Name: "repository outage that stops the standbys", NoFailover: true, MaxGap: time.Minute, spoils: true,
		causes: codes{"standby-disk-full", "commits-blocked"}, fault: fillStandbysWithWAL(writeUntilBlocked),
	}, {
		Name: "repository outage that stops the standbys, strict: false", NoFailover: true, MaxGap: failoverGap,
		durability: noFloor, spoils: true,
		causes: codes{"standby-disk-full"}, fault: fillStandbysWithWAL(writeWithoutStandbys),
	}}
}

const insertEightMegabytes = "insert into queue select repeat('x', 1000) from generate_series(1, 8000)"

// fillDisksWithWAL requires writes to resume when the repository returns, although nobody frees any space.
func fillDisksWithWAL(ctx context.Context, r *run) error {
	err := inParallel(r.Lab.Hosts(), func(h hosts.Host) error { return r.Lab.UnmountShare(ctx, h, false) })
	if err != nil {
		return err
	}
	if err := r.writeUntilRefused(ctx, insertEightMegabytes, "truncate queue"); err != nil {
		return err
	}

	if err := inParallel(r.Lab.Hosts(), func(h hosts.Host) error { return r.Lab.MountShare(ctx, h) }); err != nil {
		return err
	}
	return r.waitForRoom(ctx)
}

// fillStandbysWithWAL lets write produce more WAL than fits on the standbys, even with their reserves. They must get
// going again when the repository returns.
func fillStandbysWithWAL(write fault) fault {
	return func(ctx context.Context, r *run) error {
		err := inParallel(r.Lab.Hosts(), func(h hosts.Host) error { return r.Lab.UnmountShare(ctx, h, false) })
		if err := errors.Join(err, r.fillDisks(250, r.standbyHosts()...)); err != nil {
			return err
		}
		if err := write(ctx, r); err != nil {
			return err
		}

		if err := inParallel(r.Lab.Hosts(), func(h hosts.Host) error { return r.Lab.MountShare(ctx, h) }); err != nil {
			return err
		}
		return r.waitForRoom(ctx)
	}
}

// roundsToFillStandbys is how often writeWAL must run for fillStandbysWithWAL.
const roundsToFillStandbys = 55

// writeWAL writes 8 MB of WAL, and leaves no data.
func (r *run) writeWAL(ctx context.Context) error {
	_, err := r.app(ctx, "create table queue (t text)", insertEightMegabytes, "drop table queue")
	return err
}

// writeWithoutStandbys requires commits to go on when the standbys have stopped.
func writeWithoutStandbys(ctx context.Context, r *run) error {
	for range roundsToFillStandbys {
		if err := r.writeWAL(ctx); err != nil {
			return err
		}
	}
	_, err := r.waitForProblem(ctx, "sync-standby-missing")
	return err
}

// writeUntilBlocked requires a commit to wait for the stopped standbys, for so long that H1 applies.
func writeUntilBlocked(ctx context.Context, r *run) error {
	for range roundsToFillStandbys {
		attempt, cancel := context.WithTimeout(ctx, 15*time.Second)
		err := r.writeWAL(attempt)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			_, err := r.waitForProblem(ctx, "commits-blocked")
			return err
		}
		if err != nil {
			return err
		}
	}
	return errors.New("commits do not wait for a standby")
}

// fillDisksWithTable lets the owner of the table do what the status advises.
func fillDisksWithTable(ctx context.Context, r *run) error {
	if err := r.writeUntilRefused(ctx, insertEightMegabytes); err != nil {
		return err
	}
	return r.dropQueue(ctx)
}

func (r *run) dropQueue(ctx context.Context) error {
	if _, err := r.app(ctx, "set default_transaction_read_only = off", "drop table queue"); err != nil {
		return err
	}
	return r.waitForRoom(ctx)
}

// stopDaemonWhileReadOnly requires reads through the virtual IP to go on, although nothing is written any more that
// would show the primary to be alive.
func stopDaemonWhileReadOnly(ctx context.Context, r *run) error {
	// A vacuum would log every page, which is more than the disk has left while nothing releases the reserve.
	if _, err := r.app(ctx, "create table queue (t text) with (autovacuum_enabled = off)"); err != nil {
		return err
	}
	if err := r.writeUntilRefused(ctx, insertEightMegabytes); err != nil {
		return err
	}
	if err := r.exec(ctx, r.primaryHost(), "systemctl", "stop", "pgctl"); err != nil {
		return err
	}
	for range 15 {
		if _, err := r.app(ctx, "select 1"); err != nil {
			return fmt.Errorf("a read has failed: %w", err)
		}
		if err := harness.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}

	if err := r.exec(ctx, r.primaryHost(), "systemctl", "start", "pgctl"); err != nil {
		return err
	}
	return r.dropQueue(ctx)
}

// writeUntilRefused leaves 250 MB on each disk, and repeats statements until they have been refused for so long that H1
// applies. Every read in between must succeed.
func (r *run) writeUntilRefused(ctx context.Context, statements ...string) error {
	if err := r.fillDisks(250, r.Lab.Hosts()...); err != nil {
		return err
	}
	if _, err := r.app(ctx, "create table if not exists queue (t text)"); err != nil {
		return err
	}

	const pause, wantedRefusals = 500 * time.Millisecond, 28
	refusals := 0
	for range 150 {
		_, err := r.app(ctx, statements...)
		refusals++
		if !strings.Contains(fmt.Sprint(err), "read-only transaction") {
			refusals = 0
		}

		if _, err := r.app(ctx, "select count(*) from (select from queue limit 1) first"); err != nil {
			return fmt.Errorf("a read has failed: %w", err)
		}
		if err := harness.Sleep(ctx, pause); err != nil || refusals == wantedRefusals {
			return err
		}
	}
	return errors.New("writes are not refused")
}

// waitForRoom waits until rows are acknowledged, no disk is full, all WAL is archived and the standbys follow.
func (r *run) waitForRoom(ctx context.Context) error {
	if err := r.waitForWrites(ctx); err != nil {
		return err
	}
	return r.poll(ctx, "room on all disks", func(ctx context.Context) error {
		status, err := r.status(ctx)
		for _, p := range status.Problems {
			if slices.Contains(codes{"primary-disk-full", "standby-disk-full", "archive-failing"}, p.Code) ||
				p.Concern == api.ConcernRedundancy {
				return errors.New(p.Message)
			}
		}
		return err
	})
}
