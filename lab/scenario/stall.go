package scenario

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// freezePrimary freezes the primary's host for a minute.
func freezePrimary(ctx context.Context, r *run) error {
	start := time.Now()
	if err := r.Lab.Freeze(ctx, r.primaryHost()); err != nil {
		return err
	}
	if err := r.waitForWrites(ctx); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, time.Minute-time.Since(start)); err != nil {
		return err
	}
	return r.Lab.Thaw(ctx, r.primaryHost())
}

// A hostSelector chooses the hosts that a fault affects.
type hostSelector func(context.Context, *run) ([]hosts.Host, error)

func selectPrimary(ctx context.Context, r *run) ([]hosts.Host, error) {
	now, err := r.observe(ctx)
	if err == nil && now.primary.incarnation == "" {
		err = errors.New("the cluster has no primary")
	}
	return []hosts.Host{now.primary.host}, err
}

func selectRaftLeader(ctx context.Context, r *run) ([]hosts.Host, error) {
	h, err := r.RaftLeader(ctx)
	return []hosts.Host{h}, err
}

func selectStandby(_ context.Context, r *run) ([]hosts.Host, error) { return r.standbyHosts()[:1], nil }

func selectServers(_ context.Context, r *run) ([]hosts.Host, error) { return r.servers(), nil }

func selectAll(_ context.Context, r *run) ([]hosts.Host, error) { return r.Lab.Hosts(), nil }

// freezeRepeatedly freezes the selected hosts for d, the given number of times.
func freezeRepeatedly(selectHosts hostSelector, d time.Duration, times int) fault {
	return func(ctx context.Context, r *run) error {
		for range times {
			all, err := selectHosts(ctx, r)
			if err != nil {
				return err
			}

			start := time.Now()
			if err := inParallel(all, func(h hosts.Host) error { return r.Lab.Freeze(ctx, h) }); err != nil {
				return err
			}
			if err := harness.Sleep(ctx, d-time.Since(start)); err != nil {
				return err
			}
			if err := inParallel(all, func(h hosts.Host) error { return r.Lab.Thaw(ctx, h) }); err != nil {
				return err
			}

			if err := r.waitForWrites(ctx); err != nil {
				return err
			}
			if err := harness.Sleep(ctx, 3*time.Second); err != nil {
				return err
			}
		}
		return nil
	}
}

// disruptDaemon runs command on the primary's host and waits for d.
func disruptDaemon(d time.Duration, command ...string) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.exec(ctx, r.primaryHost(), command...); err != nil {
			return err
		}
		return harness.Sleep(ctx, d)
	}
}

// stopDaemons stops all daemons for a minute.
func stopDaemons(ctx context.Context, r *run) error {
	stop := func(h hosts.Host) error { return r.exec(ctx, h, "systemctl", "stop", "pgctl") }
	if err := inParallel(r.Lab.Hosts(), stop); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, time.Minute); err != nil {
		return err
	}
	return inParallel(r.Lab.Hosts(), func(h hosts.Host) error { return r.exec(ctx, h, "systemctl", "start", "pgctl") })
}

// fillPrimaryDisk fills the primary's data disk. Writes may continue for a while in preallocated space.
func fillPrimaryDisk(ctx context.Context, r *run) error {
	if err := r.Lab.FillDisk(r.primaryHost(), 0); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, 5*time.Second); err != nil {
		return err
	}
	return r.waitForWrites(ctx)
}

// fillDisks fills the data disks of the selected hosts for 20 seconds.
func fillDisks(selectHosts hostSelector) fault {
	return func(ctx context.Context, r *run) error {
		all, err := selectHosts(ctx, r)
		if err != nil {
			return err
		}
		if err := r.fillDisks(0, all...); err != nil {
			return err
		}
		if err := harness.Sleep(ctx, 20*time.Second); err != nil {
			return err
		}
		return inParallel(all, r.Lab.FreeDisk)
	}
}

func stallDisk(ctx context.Context, r *run) error {
	if err := r.Lab.StallDisk(r.primaryHost()); err != nil {
		return err
	}
	if err := r.waitForWrites(ctx); err != nil {
		return err
	}
	return r.Lab.ResumeDisk(r.primaryHost())
}

// slowDisk stalls the primary's disk for 100 ms out of every 120 ms.
func slowDisk(ctx context.Context, r *run) error {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		if err := r.Lab.StallDisk(r.primaryHost()); err != nil {
			return err
		}
		err := errors.Join(harness.Sleep(ctx, 100*time.Millisecond), r.Lab.ResumeDisk(r.primaryHost()),
			harness.Sleep(ctx, 20*time.Millisecond))
		if err != nil {
			return err
		}
	}
	return nil
}
