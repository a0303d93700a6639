package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/provision/fleet"
)

func upgradeCommand() *command {
	return &command{
		Name: "upgrade", Usage: "upgrade pgctl, or PostgreSQL's minor version, on all hosts",
		Description: withExamples(
			"Installs this binary on one host at a time, Raft servers last, without restarting PostgreSQL.\n"+
				"Stops if the clusters do not regain their previous health; --rollback reverts the upgrade.\n\n"+
				"With --postgres it upgrades the PostgreSQL packages instead, then restarts each cluster,\n"+
				"standbys first, with a switchover. Each cluster restarts in its maintenance window.\n"+
				"It also upgrades PgBouncer, whose restart disconnects the clients of a pooler.",
			"pgctl upgrade --dry-run",
			"pgctl upgrade --postgres"),
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "rollback", Usage: "revert the last pgctl upgrade on the hosts that received it"},
			&cli.BoolFlag{Name: "postgres", Usage: "upgrade PostgreSQL within its major version, and PgBouncer, instead"},
			nowFlag(),
			&cli.BoolFlag{Name: "ignore-slots", Usage: "upgrade even if logical replication slots would stop working"},
		}, fleetFlags()...),
		Run: upgrade,
	}
}

func upgrade(ctx context.Context, s *session, _ []string) error {
	if s.Bool("rollback") && (s.Bool("postgres") || s.IsSet("binary")) {
		return usageError("--rollback cannot be used with --postgres or --binary").At("rollback")
	}
	if !s.Bool("postgres") && (s.Bool("now") || s.Bool("ignore-slots")) {
		return usageError("--now and --ignore-slots apply only with --postgres")
	}

	inventory, err := s.readInventory()
	if err != nil {
		return err
	}

	return fleet.Upgrade(ctx, fleet.UpgradeOptions{
		Options:     s.sshOptions(),
		Inventory:   inventory,
		Postgres:    s.Bool("postgres"),
		Rollback:    s.Bool("rollback"),
		Now:         s.Bool("now"),
		IgnoreSlots: s.Bool("ignore-slots"),
		ShowPlan: func(plan []fleet.HostUpgrade) error {
			return s.print(plan, func(w io.Writer) { printUpgradePlan(w, plan) })
		},
	})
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
		fmt.Fprintf(out, "%s\t%s\t%s\n", c.Host, cmp.Or(strings.Join(steps, ", "), "restart"), c.Reason)
	}
}
