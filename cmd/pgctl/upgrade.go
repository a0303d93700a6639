package main

import (
	"context"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func upgradeGroup() *command {
	g := group("upgrade", "upgrade PostgreSQL to another major or minor version",
		showUpgradeCommand(), upgradeRetryCommand(), upgradeCutoverCommand(), upgradeRollbackCommand(),
		upgradeDiscardCommand(), minorUpgradeCommand())
	g.Description = "To begin a major upgrade, raise spec.postgresql.version in the cluster's manifest and apply it.\n" +
		"With spec.pgctl.upgrade.method: logical, it runs online and waits for pgctl upgrade cutover.\n" +
		"For a new version of this program, see pgctl system upgrade."
	return g
}

func showUpgradeCommand() *command {
	return clientCommand(&command{
		Name: "show", ArgsUsage: "CLUSTER", Usage: "show the state of a major upgrade and the findings of its rehearsal",
		Description: withExamples("Includes the expected downtime, and what holds the upgrade.",
			"pgctl upgrade show shop"),
		Prints: []any{model.Upgrade{}},
	}, showUpgrade)
}

func upgradeRetryCommand() *command {
	return clientCommand(&command{
		Name: "retry", ArgsUsage: "CLUSTER", Usage: "continue a major upgrade that has failed or is held",
		Description: withExamples(
			"An upgrade that has failed, or has differences that are not accepted, is rehearsed again.\n"+
				"An online upgrade copies the data again, unless it only waits for the consent that --accept gives.",
			"pgctl upgrade retry shop --accept 'app/public.checkpoints()'",
			"pgctl upgrade retry shop --accept-losses"),
		Effect:  disrupts,
		Timeout: longWaitTimeout,
		Flags: []cli.Flag{
			nowFlag(),
			acceptFlag(),
			&cli.BoolFlag{Name: "accept-losses", Usage: "agree to lose what the rehearsal has listed"},
		},
		Prints: []any{api.UpgradePlan{}},
	}, func(ctx context.Context, s *session, args []string) error {
		return s.controlUpgrade(ctx, args[0], api.UpgradeRetry)
	})
}

func upgradeCutoverCommand() *command {
	return clientCommand(&command{
		Name: "cutover", ArgsUsage: "CLUSTER", Usage: "move the writes to the new version of an online upgrade",
		Description: withExamples(
			"Compares the two versions, pauses the poolers and exchanges the versions. The old one then follows,\n"+
				"for a rollback. --dry-run shows the expected pause, and what differs.",
			"pgctl upgrade cutover shop --dry-run",
			"pgctl upgrade cutover shop --accept shop/public.old_report"),
		Effect:  disrupts,
		Timeout: defaultCutoverTimeout,
		Flags:   onlineCutoverFlags(),
		Prints:  []any{api.UpgradePlan{}},
	}, migrationAction(model.MigrationUpgrade, api.MigrationCutover))
}

func onlineCutoverFlags() []cli.Flag {
	return []cli.Flag{
		checksumsFlag(),
		allowSlotLossFlag("agree that an online upgrade loses the slots of consumers"),
		acceptFlag(),
	}
}

func upgradeRollbackCommand() *command {
	return clientCommand(&command{
		Name: "rollback", ArgsUsage: "CLUSTER", Usage: "return to the version from before a major upgrade",
		Description: withExamples(
			"After pg_upgrade, this loses every commit since. After an online upgrade, it keeps them all.\n"+
				"Shows the plan and asks first.",
			"pgctl upgrade rollback shop"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Flags:   append(onlineCutoverFlags(), oldPrimaryIsDeadFlag()),
		Prints:  []any{api.UpgradePlan{}},
	}, func(ctx context.Context, s *session, args []string) error {
		if err := s.controlUpgrade(ctx, args[0], api.UpgradeRollback); err != nil || s.Bool("dry-run") {
			return err
		}
		s.progressf("%s: to stay on this version, set it in the manifest", args[0])
		return nil
	})
}

func upgradeDiscardCommand() *command {
	return clientCommand(&command{
		Name: "discard", ArgsUsage: "CLUSTER", Usage: "delete the data that was kept for a rollback",
		Description: withExamples(
			"Also deletes the newer data that a rollback has set aside. The hosts free the space in the background.",
			"pgctl upgrade discard shop"),
		Effect:  destroys,
		Timeout: defaultCutoverTimeout,
		Prints:  []any{api.UpgradePlan{}},
	}, func(ctx context.Context, s *session, args []string) error {
		if err := s.controlUpgrade(ctx, args[0], api.UpgradeDiscard); err != nil || !s.waits() {
			return err
		}
		return s.waiter().MigrationEnded(ctx, args[0])
	})
}

func showUpgrade(ctx context.Context, s *session, args []string) error {
	detail, err := s.api.Cluster(ctx, args[0], client.ReadOptions{})
	if err != nil {
		return err
	}
	c := &detail.Cluster
	u := detail.Cluster.Status.Upgrade
	if u == nil {
		return model.Errorf(model.CodeNotFound, "cluster %s has no upgrade", c.Name).
			WithHint("raise spec.postgresql.version in its manifest to begin one")
	}

	all, err := s.api.Operations(ctx, c.Name, client.ReadOptions{})
	if err != nil {
		return err
	}

	return s.print(*u, func(w io.Writer) {
		row := func(label string, values ...string) {
			for _, value := range values {
				if value != "" {
					rowf(w, "%s\t%s\n", label, value)
				}
			}
		}

		rowf(w, "upgrade\tPostgreSQL %d to %d\n", u.From, u.To)
		row("phase", string(u.Phase))
		row("instance", u.Instance)
		for _, op := range all.Operations {
			if (op.Kind == model.OpUpgrade || op.Kind == model.OpCopy) && op.Active() {
				row("progress", op.String()+": "+op.Describe())
			}
		}
		row("error", u.Error)

		if m := c.Status.Migration; m != nil {
			row("follower", model.FollowerOf(c.Name)+": "+string(m.Phase))
			row("error", m.Error, m.Status.Problem)
			row("last cutover", m.Cutover.Result, m.Cutover.Error)
			row("note", m.Notes...)
			if r := m.Rehearsal; r != nil {
				row("rehearsal", append(r.DescribePause(), r.Notes...)...)
				row("difference", r.DescribeDifferences(c.MigrationSides())...)
			}
		}

		if u.Downtime > 0 {
			rowf(w, "downtime\t%.1f s\n", u.Downtime)
		} else if expected := api.ExpectedDowntime(c); expected > 0 {
			rowf(w, "downtime\tabout %s; pg_upgrade took %.1f s on a copy of %s\n",
				expected, u.Report.Seconds, model.FormatBytes(u.Report.Size))
		}
		if !u.In(model.UpgradeCompleted) && !c.Spec.OnlineUpgrade {
			row("durability", c.Spec.UpgradeDurability())
			row("standbys", c.Spec.UpgradeStandbys())
		}
		row("loses", u.Report.Losses...)
		for _, d := range u.Report.Findings() {
			if slices.Contains(u.Accepted, d.Name()) {
				row("accepted", u.Describe(d))
			} else {
				row("held by", u.Describe(d))
			}
		}
		row("afterwards", u.Report.Notes...)
	})
}

func (s *session) controlUpgrade(ctx context.Context, name string, action api.UpgradeAction) error {
	request := api.UpgradeRequest{
		Action:           action,
		AcceptLosses:     s.Bool("accept-losses"),
		OldPrimaryIsDead: s.Bool("old-primary-is-dead"),
		Checksums:        s.Bool("checksums"),
		DryRun:           true,
		AllowSlotLoss:    s.Bool("allow-slot-loss"),
		Accept:           s.accepted(),
	}
	plan, err := s.api.ControlUpgrade(ctx, name, request)
	if err != nil {
		return err
	}
	if err := s.printUpgradePlan(name, plan); err != nil || s.Bool("dry-run") {
		return err
	}

	if plan.Changed && s.command.Effect == destroys { // a retry continues what was confirmed with the manifest
		if err := s.confirmByName(name, "carry out this plan"); err != nil {
			return err
		}
	}
	if plan.Changed {
		request.DryRun = false
		request.Revision = plan.Revision
		plan, err = s.api.ControlUpgrade(ctx, name, request)
		if err := s.noteAccepted(plan, err); err != nil {
			return err
		}
	}
	if plan.Operation == 0 {
		return nil
	}

	if s.Bool("now") {
		started, err := s.startNow(ctx, name, "")
		if err != nil {
			return err
		}
		s.noteChange(started.Changed)
	}
	return s.follow(ctx, plan.Operation)
}
