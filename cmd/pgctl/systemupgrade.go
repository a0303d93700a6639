package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/provision/fleet"
)

func systemUpgradeCommand() *command {
	return &command{
		Name: "upgrade", Usage: "upgrade pgctl on all hosts",
		Description: withExamples(
			"Installs this binary on one host at a time, Raft servers last, without restarting PostgreSQL.\n"+
				"The plan names what the new version changes for which cluster.\n"+
				"Stops if the clusters do not regain their previous health; pgctl system rollback reverts it.\n"+
				"For PostgreSQL, see pgctl upgrade --help.",
			"pgctl system upgrade --dry-run",
			"pgctl system upgrade"),
		Effect: disrupts,
		Flags:  fleetFlags(),
		Prints: []any{[]fleet.HostUpgrade{}},
		Run: func(ctx context.Context, s *session, _ []string) error {
			return s.upgradeHosts(ctx, fleet.UpgradeOptions{})
		},
	}
}

func systemRollbackCommand() *command {
	return &command{
		Name: "rollback", Usage: "revert the last upgrade of pgctl",
		Description: withExamples(
			"Restores the previous binary on the hosts that received the upgrade, one at a time.\n"+
				"Refuses before it changes a host if the store uses a feature that the previous version lacks.",
			"pgctl system rollback --dry-run",
			"pgctl system rollback"),
		Effect: disrupts,
		Flags:  fleetFlags(),
		Prints: []any{[]fleet.HostUpgrade{}},
		Run: func(ctx context.Context, s *session, _ []string) error {
			if s.IsSet("binary") {
				return usageError("a rollback installs no binary").At("binary")
			}
			return s.upgradeHosts(ctx, fleet.UpgradeOptions{Rollback: true})
		},
	}
}

func minorUpgradeCommand() *command {
	return &command{
		Name: "minor", Usage: "upgrade PostgreSQL's minor version, and PgBouncer, on all hosts",
		Description: withExamples(
			"Upgrades the packages over SSH, then restarts each cluster, standbys first, with a switchover.\n"+
				"The restart of PgBouncer disconnects the clients of a pooler. Each cluster restarts in its\n"+
				"maintenance window; if one has to wait for that, the exit status is 11.\n\n"+
				"With --reboot, each host whose packages of any kind have changed since it booted is rebooted first, as\n"+
				"by pgctl host reboot. After an interruption, the same command continues.\n\n"+
				"With --selector or --team, all hosts get the packages, but only those clusters restart.\n"+
				"If the setting rollout.waves declares waves, a rollout restarts them, and the exit status is 11.",
			"pgctl upgrade minor --dry-run",
			"pgctl upgrade minor -l env=dev",
			"pgctl upgrade minor --reboot",
			"pgctl upgrade minor --now"),
		Effect: disrupts,
		Flags: append(slices.Concat(fleetFlags(), selectorFlags()), nowFlag(),
			&cli.BoolFlag{Name: "reboot", Usage: "also reboot the hosts whose packages have changed since they booted"},
			forceFlag(),
			&cli.BoolFlag{Name: "ignore-slots", Usage: "upgrade even if logical replication slots would stop working"}),
		Prints: []any{[]fleet.HostUpgrade{}},
		Run: func(ctx context.Context, s *session, _ []string) error {
			return s.upgradeHosts(ctx, fleet.UpgradeOptions{
				Postgres: true, Now: s.Bool("now"), IgnoreSlots: s.Bool("ignore-slots"),
				Reboot: s.Bool("reboot"), Force: s.Bool("force"), Selector: s.selector(),
			})
		},
	}
}

// upgradeHosts completes opts from fleetFlags, and runs fleet.Upgrade.
func (s *session) upgradeHosts(ctx context.Context, opts fleet.UpgradeOptions) (err error) {
	opts.Inventory, err = s.readInventory()
	if err != nil {
		return err
	}

	opts.Options = s.sshOptions()
	opts.ShowPlan = func(plan []fleet.HostUpgrade) error {
		return s.print(plan, func(w io.Writer) { printUpgradePlan(w, plan) })
	}
	return fleet.Upgrade(ctx, opts)
}

func printUpgradePlan(out io.Writer, plan []fleet.HostUpgrade) {
	if len(plan) == 0 {
		fmt.Fprintln(out, "nothing to do")
		return
	}

	fmt.Fprintln(out, "HOST\tACTIONS\tREASON")
	for _, c := range plan {
		var steps []string
		for _, s := range c.Steps {
			steps = append(steps, s.String())
		}
		if c.Reboot {
			steps = append(steps, "reboot")
		}
		rowf(out, "%s\t%s\t%s\n", c.Host, cmp.Or(strings.Join(steps, ", "), "restart"), c.Reason)
	}
	for _, c := range plan {
		printStops(out, c.Host, c.Stops)
		for _, warning := range c.Warnings {
			fmt.Fprintln(out, warning)
		}
	}

	for n, e := range plan[len(plan)-1].Effects {
		if n == 0 {
			fmt.Fprintln(out, "\nAfter the upgrade:")
		}
		fmt.Fprintf(out, "  %s: %s\n", cmp.Or(strings.Join(e.Clusters, ", "), "the installation"), e.Summary)
	}
}
