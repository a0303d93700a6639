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

// selectLeadingStandby selects the Raft leader. If the last election has made that the primary's host, it restarts the
// daemon there until another one leads.
func selectLeadingStandby(ctx context.Context, r *run) ([]hosts.Host, error) {
	for {
		leader, err := r.RaftLeader(ctx)
		if err != nil || leader.Name != r.primaryHost().Name {
			return []hosts.Host{leader}, err
		}
		if err := r.exec(ctx, leader, "systemctl", "restart", "pgctl"); err != nil {
			return nil, err
		}
		if err := r.waitForAgreement(ctx); err != nil {
			return nil, err
		}
	}
}

func selectVictim(_ context.Context, r *run) ([]hosts.Host, error) {
	return []hosts.Host{r.victim.host}, nil
}

func selectStandbys(_ context.Context, r *run) ([]hosts.Host, error) { return r.standbyHosts(), nil }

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
			// While the last primary is still rewinding, the next freeze would be a double fault, with a longer gap.
			if err := r.WaitHealthy(ctx); err != nil {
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

// suspendDaemon suspends all of pgctl on the primary's host. systemd must replace the daemon and the relay there, but
// leave the relays of the other hosts alone.
func suspendDaemon(ctx context.Context, r *run) error {
	if err := disruptDaemon(65*time.Second, "pkill", "-STOP", "-x", "pgctl")(ctx, r); err != nil {
		return err
	}
	if err := r.exec(ctx, r.primaryHost(), "systemctl", "kill", "--signal=CONT", "pgctl-guard"); err != nil {
		return err
	}

	for _, h := range r.standbyHosts() {
		if err := r.exec(ctx, h, "sh", "-c", "! journalctl -b -u pgctl-relay | grep Watchdog"); err != nil {
			return err
		}
	}
	return r.archiveWAL(ctx)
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

// fillServerDisks fills the data disks of the Raft servers for 20 seconds.
func fillServerDisks(ctx context.Context, r *run) error {
	if err := r.fillDisks(0, r.servers()...); err != nil {
		return err
	}
	return harness.Sleep(ctx, 20*time.Second)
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
