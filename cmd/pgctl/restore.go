package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
)

func restoreCommand() *command {
	return clientCommand(&command{
		Name: "restore", ArgsUsage: "CLUSTER", Usage: "replace all data of a cluster by that of a point in time",
		Description: withExamples(
			"Shows the plan and asks. The cluster keeps serving until the new data is ready. Its addresses and\n"+
				"passwords remain, subscriptions are disabled, and the old data is kept for --revert.\n"+
				"Without a target, the new data has every commit up to the stop.\n"+
				"To overwrite nothing, see pgctl undo for a table or database, and pgctl clone for a new cluster.",
			"pgctl restore shop --to-time 2026-12-25T14:30:00+01:00",
			"pgctl restore shop --before 2@0/3A000F8 --dry-run",
			"pgctl restore shop --revert --confirm shop"),
		Effect:  destroys,
		Timeout: longWaitTimeout,
		Flags: append(recoveryFlags(),
			beforeFlag(),
			&cli.BoolFlag{Name: "use-standby", Usage: "rewrite the data of a standby, and open without standbys"},
			&cli.BoolFlag{Name: "revert", Usage: "cancel a restore, or return to the data that it replaced"},
			&cli.BoolFlag{Name: "again", Usage: "with --revert, take back the last revert"},
			oldPrimaryIsDeadFlag()),
		Prints: []any{api.RestorePlan{}},
	}, restoreInPlace)
}

func restoreInPlace(ctx context.Context, s *session, args []string) error {
	name := args[0]
	target, err := s.recoveryTarget()
	if err != nil {
		return err
	}
	if s.Bool("revert") && (target != api.RecoveryTarget{} || s.Bool("use-standby")) {
		return usageError("--revert cannot be combined with a target or --use-standby")
	}
	if s.Bool("again") && !s.Bool("revert") {
		return usageError("--again needs --revert")
	}

	request := api.RestoreRequest{
		RecoveryTarget:   target,
		Undo:             s.Bool("revert"),
		Again:            s.Bool("again"),
		UseStandby:       s.Bool("use-standby"),
		OldPrimaryIsDead: s.Bool("old-primary-is-dead"),
		DryRun:           true,
	}
	plan, err := s.api.Restore(ctx, name, request)
	if err != nil {
		return err
	}
	if err := s.printSteps(plan, name, plan.Summary, plan.Steps); err != nil {
		return err
	}
	if plan.Repeated {
		return s.followEarlier(ctx, plan.Operation)
	}
	if s.endsWithPlan() {
		return nil
	}
	if err := s.confirmByName(name, "replace the data of cluster "+name); err != nil {
		return err
	}

	request.DryRun = false
	request.Revision = plan.Revision
	plan, err = s.api.Restore(ctx, name, request)
	if err := s.noteAccepted(plan, err); err != nil {
		return err
	}
	return s.follow(ctx, plan.Operation)
}
