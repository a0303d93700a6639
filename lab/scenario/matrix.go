package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/system/reserve"
)

// matrixScenarios returns each fault of a host that stays up, for each role.
func matrixScenarios() []Scenario {
	diskFull := codes{"primary-disk-full", "standby-disk-full"}
	full := sickHost("disk full", diskFull, fillDiskForGood)
	noInodes := sickHost("inodes exhausted", diskFull, func(_ context.Context, r *run) error {
		return r.Lab.ExhaustInodes(r.victim.host)
	})
	stalled := sickHost("disk stalled", codes{"disk-stalled"}, func(_ context.Context, r *run) error {
		return r.Lab.StallDisk(r.victim.host)
	})
	dead := sickHost("disk dead", codes{"disk-failed"}, func(_ context.Context, r *run) error {
		return r.Lab.KillDisk(r.victim.host)
	})
	readOnly := sickHost("disk read-only", codes{"disk-failed"}, func(ctx context.Context, r *run) error {
		return r.Lab.MakeDiskReadOnly(ctx, r.victim.host)
	})
	readOnly.fileSystem = hosts.Ext4
	stalled.MaxGap = diskFaultGap
	dead.MaxGap = diskFaultGap
	readOnly.MaxGap = diskFaultGap

	unreachable := codes{"primary-port-unreachable", "standby-port-unreachable"}
	firewalled := sickHost("new connections dropped", unreachable, func(ctx context.Context, r *run) error {
		return r.Lab.DropNewConnections(ctx, r.victim.host, r.port())
	})

	unmounted := sickHost("share unmounted", codes{"repository-mismatch", "archive-failing"}, loseShare(false))
	unmounted.NoFailover = true
	replaced := sickHost("share unmounted over a directory", codes{"repository-mismatch"}, loseShare(true))
	replaced.NoFailover = true

	var all []Scenario
	for _, s := range []Scenario{full, noInodes} {
		all = append(all, s.on(standbyRole, leadingStandbyRole)...)
		s.spoils = true // a primary moves for lack of space only once in ten minutes
		all = append(all, s.on(primaryRole, leadingPrimaryRole)...)
	}
	for _, s := range []Scenario{stalled, dead, readOnly, firewalled} {
		all = append(all, s.on(primaryRole, leadingPrimaryRole, standbyRole, leadingStandbyRole)...)
	}
	for _, s := range []Scenario{unmounted, replaced} {
		all = append(all, s.on(primaryRole, standbyRole, leadingStandbyRole)...)
	}
	return all
}

// sickHost returns a scenario in which, while the fault lasts, the writer goes on, the status names the cause, and only
// one host has the virtual IP.
func sickHost(name string, causes codes, inject fault) Scenario {
	return Scenario{Name: name, MaxGap: failoverGap, causes: causes, fault: func(ctx context.Context, r *run) error {
		if err := inject(ctx, r); err != nil {
			return err
		}
		if err := errors.Join(hold(ctx), r.waitForWrites(ctx)); err != nil {
			return err
		}

		misplaced := r.verifyVirtualIP(ctx)
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		_, err := r.waitForProblem(ctx, causes...)
		return errors.Join(misplaced, err)
	}}
}

// fillDiskForGood fills the victim's disk, and then takes what pgctl can spare, such as the WAL of earlier scenarios.
// It leaves the half of the reserve that pgctl releases. If pgctl has spared enough to restore its reserve, the disk is
// no longer full, and is filled again.
func fillDiskForGood(ctx context.Context, r *run) error {
	const released = 64 << 20
	for range 3 {
		if err := r.Lab.FillDisk(r.victim.host, 0); err != nil {
			return err
		}
		if err := harness.Sleep(ctx, 3*time.Second); err != nil {
			return err
		}
		if err := r.Lab.FillDisk(r.victim.host, released); err != nil {
			return err
		}

		held, err := r.reserveBytes(ctx, r.victim.host)
		if err != nil || held < 2*released {
			return err
		}
	}
	return errors.New("the reserve is whole, although the disk has been filled three times")
}

// reserveBytes returns the space that pgctl's reserve holds on the data disk of h.
func (r *run) reserveBytes(ctx context.Context, h hosts.Host) (held int64, err error) {
	out, err := r.Lab.Exec(ctx, h, "du", "--summarize", "--block-size=1", "/var/lib/pgctl/instances/"+reserve.Name)
	if err == nil {
		_, err = fmt.Sscan(out, &held)
	}
	if err != nil {
		return 0, fmt.Errorf("measure the reserve on %s: %w: %s", h.Name, err, out)
	}
	return held, nil
}

// loseShare unmounts the victim's share, and gives the archiver something to do.
func loseShare(withDirectory bool) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.Lab.UnmountShare(ctx, r.victim.host, withDirectory); err != nil {
			return err
		}
		_, err := r.sql(ctx, r.before.primary, "select pg_switch_wal()")
		return err
	}
}

// verifyVirtualIP checks that within seconds exactly one host has the primary's address. All hosts must be running.
func (r *run) verifyVirtualIP(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	address := r.before.virtualIP(model.ServicePrimary).Address
	return r.poll(ctx, "the virtual IP to be on one host", func(ctx context.Context) error {
		var holders []string
		for _, h := range r.Lab.Hosts() {
			out, err := r.Lab.Exec(context.WithoutCancel(ctx), h, "ip", "-4", "address")
			if err != nil {
				return err
			}
			if strings.Contains(out, " "+address+"/") {
				holders = append(holders, h.Name)
			}
		}

		if len(holders) != 1 {
			return fmt.Errorf("it is on %v", holders)
		}
		return nil
	})
}
