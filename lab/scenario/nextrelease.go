package scenario

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// NextLevelSetting is the setting that the binary of UpgradeTo must store with a command of its higher level.
const NextLevelSetting = "workers"

// UpgradeTo returns a scenario that upgrades pgctl host by host to a binary with a higher store level. After the first
// and the second host, the upgrade is interrupted and the primary loses power.
func UpgradeTo(binary string) Scenario {
	return Scenario{
		Name: "upgrade to a higher store level", MaxGap: failoverGap, causes: primaryLost, fresh: true, spoils: true,
		fault: func(ctx context.Context, r *run) error {
			u := &rollingUpgrade{run: r, binary: binary}
			for _, step := range []func(context.Context) error{
				u.begin,
				u.upgradeOneHost, u.expectRefusal, u.failOverFromNewHost,
				u.upgradeOneHost, u.expectRefusal, u.failOverFromOldHost,
				u.finish, u.rollBackTooLate,
			} {
				if err := step(ctx); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

type rollingUpgrade struct {
	*run
	binary   string
	oldLevel int
}

// begin puts the new binary on the workstation.
func (u *rollingUpgrade) begin(ctx context.Context) error {
	known, err := u.api.Hosts(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	u.oldLevel = known.Hosts[0].Level

	w := workstation{u.Lab}
	err = errors.Join(os.Remove(w.file("bin/pgctl")), os.Symlink(u.binary, w.file("bin/pgctl")), w.cacheBinary(u.binary))
	if err != nil {
		return err
	}
	return inParallel(u.Lab.Hosts(), u.Lab.Sync) // like an upload, the cached binary must survive a power loss
}

// hostsByLevel waits until all is healthy, and returns the hosts that are upgraded and the others.
func (u *rollingUpgrade) hostsByLevel(ctx context.Context) (upgraded, old []hosts.Host, err error) {
	if err := errors.Join(u.waitForHosts(ctx), u.waitForAgreement(ctx)); err != nil {
		return nil, nil, err
	}
	known, err := u.api.Hosts(ctx, client.ReadOptions{Consistent: true})
	for _, entry := range known.Hosts {
		h, hostErr := u.Lab.Host(entry.Name)
		err = errors.Join(err, hostErr)
		if entry.Level > u.oldLevel {
			upgraded = append(upgraded, h)
		} else {
			old = append(old, h)
		}
	}
	return upgraded, old, err
}

func (u *rollingUpgrade) systemCommand(verb string) []string {
	return []string{"pgctl", "system", verb, "--yes", "--ssh-config", workstation{u.Lab}.file("ssh-config")}
}

var secondHost = regexp.MustCompile(`^h\d \(2 of \d\)`)

// upgradeOneHost presses Ctrl-C as soon as the command turns to a second host.
func (u *rollingUpgrade) upgradeOneHost(ctx context.Context) error {
	c := workstation{u.Lab}.command(ctx, u.systemCommand("upgrade")...)
	progress, err := c.StderrPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}

	for lines := bufio.NewScanner(progress); lines.Scan(); {
		u.logf("%s", lines.Text())
		if secondHost.MatchString(lines.Text()) {
			err = c.Process.Signal(os.Interrupt)
		}
	}
	if c.Wait() == nil {
		return errors.New("the upgrade was not interrupted")
	}
	return err
}

func (u *rollingUpgrade) useNextLevel(ctx context.Context, through hosts.Host) error {
	_, err := u.serverAPIs[through.Name].PutSetting(ctx, NextLevelSetting, []byte("4"), nil)
	return err
}

// expectRefusal checks that no upgraded host stores what the others could not read.
func (u *rollingUpgrade) expectRefusal(ctx context.Context) error {
	upgraded, old, err := u.hostsByLevel(ctx)
	if err != nil {
		return err
	}
	if len(upgraded) == 0 || len(old) == 0 {
		return fmt.Errorf("the versions are not mixed: %d hosts are upgraded", len(upgraded))
	}

	for _, h := range upgraded {
		err := u.useNextLevel(ctx, h)
		if model.CodeOf(err) != model.CodeUnavailable {
			return errors.Join(fmt.Errorf("%s has not refused a command of the next level", h.Name), err)
		}
		u.logf("%s: %v", h.Name, err)
	}
	return nil
}

// failOverFromNewHost leaves the failover to two hosts that are not upgraded.
func (u *rollingUpgrade) failOverFromNewHost(ctx context.Context) error {
	upgraded, _, err := u.hostsByLevel(ctx)
	if err != nil {
		return err
	}
	return u.failOverFrom(ctx, upgraded[0])
}

// failOverFromOldHost has upgraded hosts promote a standby, and an old host rejoin under their lead.
func (u *rollingUpgrade) failOverFromOldHost(ctx context.Context) error {
	_, old, err := u.hostsByLevel(ctx)
	if err != nil {
		return err
	}
	return u.failOverFrom(ctx, old[0])
}

func (u *rollingUpgrade) failOverFrom(ctx context.Context, h hosts.Host) (err error) {
	u.before, err = u.observe(ctx)
	if err == nil && u.primaryHost().Name != h.Name {
		err = errors.Join(u.switchoverToHost(ctx, h), u.WaitHealthy(ctx))
	}
	if err != nil {
		return err
	}

	u.logf("cutting the power of %s", h.Name)
	if err := losePrimary(ctx, u.run); err != nil {
		return err
	}
	return errors.Join(u.heal(ctx), u.waitForHosts(ctx), u.waitForAgreement(ctx))
}

// finish upgrades the other hosts, and then uses the next level.
func (u *rollingUpgrade) finish(ctx context.Context) error {
	if _, err := (workstation{u.Lab}).run(ctx, u.systemCommand("upgrade")...); err != nil {
		return err
	}
	upgraded, old, err := u.hostsByLevel(ctx)
	if err != nil {
		return err
	}
	if len(old) > 0 {
		return fmt.Errorf("%s is not upgraded", old[0].Name)
	}
	return u.useNextLevel(ctx, upgraded[0])
}

// rollBackTooLate checks that a rollback stops at the first host, whose daemon cannot read the store, and that another
// upgrade repairs that host.
func (u *rollingUpgrade) rollBackTooLate(ctx context.Context) error {
	_, err := workstation{u.Lab}.run(ctx, u.systemCommand("rollback")...)
	if err == nil {
		return errors.New("the rollback has succeeded, although the store uses the next level")
	}
	u.logf("%s", strings.TrimSpace(err.Error()))
	return u.finish(ctx)
}
