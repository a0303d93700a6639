package main

import (
	"context"
	"strings"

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
		Accept:        s.accepted(),
		DryRun:        true,
	}
	plan, err := s.api.ControlMigration(ctx, name, request)
	if err != nil {
		return err
	}

	if err := s.printSteps(plan, name, plan.Summary, plan.Steps, plan.Notes...); err != nil || s.Bool("dry-run") {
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

// objectNames is the value of a repeatable flag. Unlike cli.StringSlice, it keeps the commas in a function's arguments.
type objectNames []string

func (n *objectNames) Set(name string) error {
	*n = append(*n, name)
	return nil
}

func (n *objectNames) String() string { return strings.Join(*n, " ") }

func acceptFlag() cli.Flag {
	return &cli.GenericFlag{
		Name: "accept", Value: new(objectNames), Usage: "allow the object `NAME` to differ, as the plan lists it; repeatable",
	}
}

// accepted returns the values of acceptFlag, if the command has that.
func (s *session) accepted() []string {
	if names, ok := s.Generic("accept").(*objectNames); ok {
		return *names
	}
	return nil
}
