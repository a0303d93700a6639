package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
)

// controlMigration shows the plan of an action on a logical import or an online upgrade, and carries it out.
func (s *session) controlMigration(ctx context.Context, name string, action api.MigrationAction) error {
	request := api.MigrationRequest{
		Action:        action,
		Reverse:       s.Bool("reverse"),
		Checksums:     s.Bool("checksums"),
		AllowSlotLoss: s.Bool("allow-slot-loss"),
		DryRun:        true,
	}
	plan, err := s.api.ControlMigration(ctx, name, request)
	if err != nil {
		return err
	}

	if err := s.printSteps(plan, name, plan.Summary, plan.Steps); err != nil || s.Bool("dry-run") {
		return err
	}
	destructive := action == api.MigrationRetry || action == api.MigrationEnd
	if destructive {
		if err := s.confirm("carry out this plan"); err != nil {
			return err
		}
	}

	request.DryRun = false
	request.Revision = plan.Revision
	plan, err = s.api.ControlMigration(ctx, name, request)
	if err != nil || plan.Operation == 0 {
		return err
	}

	if destructive {
		return s.follow(ctx, plan.Operation)
	}
	return s.await(ctx, plan.Operation)
}

func slotLossFlag() cli.Flag {
	return &cli.BoolFlag{Name: "allow-slot-loss", Usage: "agree that an online upgrade loses the slots of consumers"}
}
