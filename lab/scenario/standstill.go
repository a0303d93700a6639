package scenario

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
)

// freezePrimary freezes the primary's host for a minute.
func frozen(ctx context.Context, r *run) error {
	began := time.Now()
	if err := r.Lab.Freeze(ctx, r.leaderHost()); err != nil {
		return err
	}
	if err := r.more(ctx); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, time.Minute-time.Since(began)); err != nil {
		return err
	}
	return r.Lab.Thaw(ctx, r.leaderHost())
}

// A hostSelector chooses the hosts that a fault affects.
type who func(context.Context, *run) ([]hosts.Host, error)

func theLeader(ctx context.Context, r *run) ([]hosts.Host, error) {
	now, err := r.look(ctx)
	if err == nil && now.leader.incarnation == "" {
		err = errors.New("the cluster has no primary")
	}
	return []hosts.Host{now.leader.host}, err
}

func theRaftLeader(ctx context.Context, r *run) ([]hosts.Host, error) {
	h, err := r.RaftLeader(ctx)
	return []hosts.Host{h}, err
}

func aStandby(_ context.Context, r *run) ([]hosts.Host, error) { return r.standbyHosts()[:1], nil }

func theServers(_ context.Context, r *run) ([]hosts.Host, error) { return r.servers(), nil }

func everybody(_ context.Context, r *run) ([]hosts.Host, error) { return r.Lab.Hosts(), nil }

// freezeRepeatedly freezes the selected hosts for d, the given number of times.
func stunned(which who, d time.Duration, times int) fault {
	return func(ctx context.Context, r *run) error {
		for range times {
			all, err := which(ctx, r)
			if err != nil {
				return err
			}
			began := time.Now()
			if err := together(all, func(h hosts.Host) error { return r.Lab.Freeze(ctx, h) }); err != nil {
				return err
			}
			if err := harness.Sleep(ctx, d-time.Since(began)); err != nil {
				return err
			}
			if err := together(all, func(h hosts.Host) error { return r.Lab.Thaw(ctx, h) }); err != nil {
				return err
			}
			if err := r.more(ctx); err != nil {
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
func daemon(d time.Duration, command ...string) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.exec(ctx, r.leaderHost(), command...); err != nil {
			return err
		}
		return harness.Sleep(ctx, d)
	}
}

// stopDaemons stops all daemons for a minute.
func daemonsStopped(ctx context.Context, r *run) error {
	stop := func(h hosts.Host) error { return r.exec(ctx, h, "systemctl", "stop", "pgctl") }
	if err := together(r.Lab.Hosts(), stop); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, time.Minute); err != nil {
		return err
	}
	return together(r.Lab.Hosts(), func(h hosts.Host) error { return r.exec(ctx, h, "systemctl", "start", "pgctl") })
}

// fillPrimaryDisk fills the primary's data disk. Writes may continue for a while in preallocated space.
func leaderDiskFull(ctx context.Context, r *run) error {
	if err := r.Lab.FillDisk(r.leaderHost()); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, 5*time.Second); err != nil {
		return err
	}
	return r.more(ctx)
}

// fillDisks fills the data disks of the selected hosts for 20 seconds.
func disksFull(which who) fault {
	return func(ctx context.Context, r *run) error {
		all, err := which(ctx, r)
		if err != nil {
			return err
		}
		if err := together(all, r.Lab.FillDisk); err != nil {
			return err
		}
		if err := harness.Sleep(ctx, 20*time.Second); err != nil {
			return err
		}
		return together(all, r.Lab.FreeDisk)
	}
}

func diskStalled(ctx context.Context, r *run) error {
	if err := r.Lab.StallDisk(r.leaderHost()); err != nil {
		return err
	}
	if err := r.more(ctx); err != nil {
		return err
	}
	return r.Lab.FlowDisk(r.leaderHost())
}

// slowDisk stalls the primary's disk for 100 ms out of every 120 ms.
func diskSlow(ctx context.Context, r *run) error {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		if err := r.Lab.StallDisk(r.leaderHost()); err != nil {
			return err
		}
		if err := errors.Join(harness.Sleep(ctx, 100*time.Millisecond), r.Lab.FlowDisk(r.leaderHost()), harness.Sleep(ctx, 20*time.Millisecond)); err != nil {
			return err
		}
	}
	return nil
}
