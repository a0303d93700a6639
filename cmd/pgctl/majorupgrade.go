package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func upgradeGroup() *command {
	control := func(a api.UpgradeAction, usage, description string, flags ...cli.Flag) *command {
		return clientCommand(&command{
			Name: string(a), ArgsUsage: "NAME", Usage: usage, Description: description,
			Flags: slices.Concat(flags, []cli.Flag{dryRunFlag()}),
		}, func(ctx context.Context, s *session, args []string) error {
			return s.controlUpgrade(ctx, args[0], a)
		})
	}

	return &command{
		Name: "major-upgrade", Usage: "follow, retry or roll back an upgrade to another major version",
		Description: "To begin an upgrade, raise spec.postgresql.version in the cluster's manifest and apply it.\n" +
			"With spec.pgctl.upgrade.method: logical, it runs online and waits for pgctl cutover.",
		Subcommands: []*command{
			clientCommand(&command{
				Name: "show", ArgsUsage: "NAME", Usage: "show the state of the upgrade and the findings of its rehearsal",
			}, showUpgrade),
			control(api.UpgradeRetry, "continue an upgrade that has failed or is held", withExamples(
				"An upgrade that has failed, or has differences that are not accepted, is rehearsed again.\n"+
					"An online upgrade copies the data again.",
				"pgctl major-upgrade retry shop --accept 'app/public.checkpoints()'",
				"pgctl major-upgrade retry shop --accept-losses --wait"),
				append(waitFlags(longWaitTimeout), nowFlag(), acceptFlag(),
					&cli.BoolFlag{Name: "accept-losses", Usage: "agree to lose what pgctl major-upgrade show lists"})...),
			control(api.UpgradeRollback, "return to the version from before the upgrade", withExamples(
				"After pg_upgrade, this loses every commit since. After an online upgrade, it keeps them all.\n"+
					"Shows the plan and asks first.",
				"pgctl major-upgrade rollback shop --wait"),
				append(append(waitFlags(longWaitTimeout), confirmFlags()...),
					slotLossFlag(), acceptFlag(),
					&cli.BoolFlag{Name: "old-primary-is-dead", Usage: "assert that no instance runs on an unreachable host"})...),
			control(api.UpgradeDiscard, "delete the data that was kept for a rollback", withExamples(
				"Also deletes the newer data that a rollback has set aside.", "pgctl major-upgrade discard shop"),
				confirmFlags()...),
		},
	}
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

	return s.print(u, func(w io.Writer) {
		row := func(label string, values ...string) {
			for _, value := range values {
				if value != "" {
					fmt.Fprintf(w, "%s\t%s\n", label, value)
				}
			}
		}

		fmt.Fprintf(w, "upgrade\tPostgreSQL %d to %d\n", u.From, u.To)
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
			fmt.Fprintf(w, "downtime\t%.1f s\n", u.Downtime)
		} else if expected := api.ExpectedDowntime(c); expected > 0 {
			fmt.Fprintf(w, "downtime\tabout %s; pg_upgrade took %.1f s on a copy of %s\n",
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
		DryRun:           true,
		AllowSlotLoss:    s.Bool("allow-slot-loss"),
		Accept:           s.accepted(),
	}
	plan, err := s.api.ControlUpgrade(ctx, name, request)
	if err != nil {
		return err
	}

	if err := s.printSteps(plan, name, plan.Summary, plan.Steps, plan.Notes...); err != nil || s.Bool("dry-run") {
		return err
	}
	if action != api.UpgradeRetry {
		if err := s.confirmByName(name, "carry out this plan"); err != nil {
			return err
		}
	}

	request.DryRun = false
	request.Revision = plan.Revision
	plan, err = s.api.ControlUpgrade(ctx, name, request)
	if err != nil {
		return err
	}
	if s.Bool("now") {
		if _, err := s.startNow(ctx, name, ""); err != nil {
			return err
		}
	}
	if plan.Operation == 0 {
		return nil
	}

	if err := s.follow(ctx, plan.Operation); err != nil {
		return err
	}
	if action == api.UpgradeRollback {
		s.progressf("%s: to stay on this version, set it in the manifest", name)
	}
	return nil
}
