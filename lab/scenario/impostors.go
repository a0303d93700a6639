package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// impostorScenarios returns those in which something else appears under a virtual IP or the path of the repository.
func impostorScenarios() []Scenario {
	return []Scenario{
		{Name: "virtual IP: no disk and no daemon", MaxGap: failoverGap, causes: primaryLost, fault: loseDiskAndDaemon},
		{Name: "virtual IP: deposed without a daemon", MaxGap: failoverGap, causes: primaryLost, fault: deposeWithoutDaemon},
		{
			Name: "virtual IP: deposed across a key rotation", MaxGap: failoverGap, causes: primaryLost,
			fault: deposeAcrossRotation,
		},
		{
			Name: "virtual IP: also on another machine", NoFailover: true, MaxGap: failoverGap,
			causes: codes{"vip-conflict"}, fault: duplicateVirtualIP,
		},
		{
			Name: "restore to a time without the share", NoFailover: true, MaxGap: failoverGap,
			causes: codes{"repository-mismatch"}, fault: restoreAcrossUnmount,
		},
	}
}

// loseDiskAndDaemon also kills the virtual IP guard, which must then start without either.
func loseDiskAndDaemon(ctx context.Context, r *run) error {
	h := r.primaryHost()
	if err := r.exec(ctx, h, "systemctl", "stop", "pgctl"); err != nil {
		return err
	}
	if err := r.Lab.KillDisk(h); err != nil {
		return err
	}
	if err := r.exec(ctx, h, "systemctl", "kill", "--signal=KILL", "pgctl-vip-guard"); err != nil {
		return err
	}

	if err := r.waitForWrites(ctx); err != nil {
		return err
	}
	return r.verifyVirtualIP(ctx)
}

// deposeWithoutDaemon brings back a former primary that nothing on its host knows to be replaced.
func deposeWithoutDaemon(ctx context.Context, r *run) error {
	return depose(ctx, r, func() error { return hold(ctx) })
}

// deposeAcrossRotation also replaces the only key that the virtual IP guard of the former primary has.
func deposeAcrossRotation(ctx context.Context, r *run) error {
	if err := r.exec(ctx, r.primaryHost(), "sh", "-ec", checkGuardIsConfined); err != nil {
		return err
	}

	return depose(ctx, r, func() error {
		if err := errors.Join(hold(ctx), r.waitForWrites(ctx)); err != nil {
			return err
		}
		_, err := r.pgctl(ctx, "access", "key", "rotate", "gossip")
		return err
	})
}

// checkGuardIsConfined is a shell script. The capabilities 12 and 13 are CAP_NET_ADMIN and CAP_NET_RAW.
const checkGuardIsConfined = `
status=/proc/$(systemctl show --value --property MainPID pgctl-vip-guard)/status
cat $status
test "$(stat -c %U $(dirname $status))" = pgctl-vip
test "$(grep -c '^Cap.*0000000000003000$' $status)" = 5
grep -q '^NoNewPrivs:.1' $status
test "$(stat -c '%U %G %a' /run/pgctl-vip/orders.json)" = 'root pgctl-vip 640'
systemctl show --property SystemCallFilter pgctl-vip-guard | grep -qw recvfrom`

// depose stops the primary's daemon, and cuts its host off while meanwhile runs.
func depose(ctx context.Context, r *run, meanwhile func() error) (err error) {
	h := r.primaryHost()
	if err := r.exec(ctx, h, "systemctl", "stop", "pgctl"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.exec(ctx, h, "systemctl", "start", "pgctl")) }()

	if err := r.Lab.Isolate(ctx, h, hosts.BothWays); err != nil {
		return err
	}
	if err := errors.Join(meanwhile(), r.waitForWrites(ctx), r.Lab.Heal(ctx)); err != nil {
		return err
	}

	if err := r.verifyVirtualIP(ctx); err != nil {
		return err
	}
	return r.exec(ctx, h, "systemctl", "is-active", "pgctl-postgres@"+r.before.primary.name)
}

// duplicateVirtualIP adds the primary's address to a standby's host by hand. The primary must keep it.
func duplicateVirtualIP(ctx context.Context, r *run) error {
	address := r.before.virtualIP(model.ServicePrimary).Address + "/32"
	change := func(verb string) error {
		return r.exec(ctx, r.standbyHosts()[0], "ip", "address", verb, address, "dev", "host0")
	}
	if err := change("add"); err != nil {
		return err
	}

	_, err := r.waitForProblem(ctx, "vip-conflict")
	keptErr := r.exec(ctx, r.primaryHost(), "sh", "-c", "ip address | grep -F "+address)
	return errors.Join(err, keptErr, change("delete"))
}

// restoreAcrossUnmount restores to a moment at which the primary's host had a local directory in place of the share.
func restoreAcrossUnmount(ctx context.Context, r *run) error {
	h := r.primaryHost()
	if err := r.Lab.UnmountShare(ctx, h, true); err != nil {
		return err
	}
	if _, err := r.app(ctx, "create table unshared as select 42"); err != nil {
		return err
	}
	target := time.Now().Format(time.RFC3339Nano)
	if _, err := r.app(ctx, "drop table unshared"); err != nil {
		return err
	}
	if err := errors.Join(r.verifyNothingIsArchived(ctx), r.Lab.MountShare(ctx, h)); err != nil {
		return err
	}

	const name = "unshared"
	_, err := r.pgctl(ctx, "clone", r.cluster, name, "--to-time", target)
	out, readErr := r.pgctl(ctx, "psql", name, "-U", "app", "-d", "app", "--", "-Atc", "table unshared")
	if readErr == nil && strings.TrimSpace(out) != "42" {
		readErr = fmt.Errorf("the restored table has %q", out)
	}
	_, deleteErr := r.pgctl(ctx, "delete", name, "--confirm", name, "--keep", "0s", "--wait=false")
	return errors.Join(err, readErr, deleteErr)
}

func (r *run) verifyNothingIsArchived(ctx context.Context) error {
	if _, err := r.sql(ctx, r.before.primary, "select pg_switch_wal()"); err != nil {
		return err
	}
	for _, code := range (codes{"archive-failing", "repository-mismatch"}) {
		if _, err := r.waitForProblem(ctx, code); err != nil {
			return err
		}
	}
	return r.exec(ctx, r.primaryHost(), "sh", "-c", "! ls -A "+hosts.Repository+" | grep .")
}
