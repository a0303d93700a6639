package main

import (
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

const switchoverNotice = "waiting for a checkpoint, and for any poolers to pause ..."

func switchoverCommand() *cli.Command {
	return clusterCommand(&cli.Command{
		Name: "switchover", ArgsUsage: "NAME", Usage: "move the primary role to a standby without data loss",
		Description: withExamples(
			"Requires a running primary. If the primary is lost, see pgctl failover. Outside the cluster's\n"+
				"maintenance window it needs --now or --at.",
			"pgctl switchover shop --wait",
			"pgctl switchover shop --to shop-2 --at 03:00"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "`INSTANCE` to promote (default: the best standby)"},
			&cli.BoolFlag{Name: "allow-slot-loss", Usage: "accept a standby that lacks logical replication slots"},
			&cli.BoolFlag{
				Name: "allow-collation-change", Usage: "accept a standby whose unique indexes may be out of order on its host",
			},
		}, scheduleFlags(), waitFlags(defaultWaitTimeout)),
	}, func(ctx context.Context, s *session, args []string) error {
		if s.String("at") != "" && (s.Bool("allow-slot-loss") || s.Bool("allow-collation-change")) {
			return usageError("--allow-slot-loss and --allow-collation-change cannot be used with --at")
		}
		if s.Bool("cancel") || s.String("at") != "" {
			return s.schedule(ctx, args[0], api.MaintenanceRequest{Action: api.MaintenanceSwitchover, Instance: s.String("to")})
		}

		if s.Bool("wait") {
			s.waiter().ForElection(ctx, args[0])
			s.slowNotice = startNotice(s.App.ErrWriter, switchoverNotice)
			defer s.slowNotice.Stop()
		}
		out, err := s.api.Switchover(ctx, args[0], api.PromotionRequest{
			To:                   s.String("to"),
			Now:                  s.Bool("now"),
			AllowSlotLoss:        s.Bool("allow-slot-loss"),
			AllowCollationChange: s.Bool("allow-collation-change"),
		})
		return s.followChange(ctx, out, err)
	})
}

func failoverCommand() *cli.Command {
	return clusterCommand(&cli.Command{
		Name: "failover", ArgsUsage: "NAME --to INSTANCE", Usage: "promote an instance when the primary is lost",
		Description: withExamples(
			"Refused while the primary is healthy. --allow-data-loss may discard acknowledged commits;\n"+
				"use it only if the missing instances are permanently lost. The old primary must then be\n"+
				"confirmed as stopped, either by its daemon or with --old-primary-is-dead.",
			"pgctl failover shop --to shop-2 --wait",
			"pgctl failover shop --to shop-2 --allow-data-loss --old-primary-is-dead"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "`INSTANCE` to promote"},
			&cli.BoolFlag{Name: "allow-data-loss", Usage: "accept the loss of acknowledged commits"},
			&cli.BoolFlag{Name: "old-primary-is-dead", Usage: "assert that the old primary is not running"},
		}, waitFlags(defaultWaitTimeout)),
	}, failover)
}

func failover(ctx context.Context, s *session, args []string) error {
	name := args[0]
	if s.String("to") == "" {
		return usageError("no instance to promote specified").
			WithHint("use --to INSTANCE; pgctl show %s lists the instances and their LSNs", name)
	}

	// With a stale epoch, the previous change of primary would be taken for this one.
	before, err := s.api.Status(ctx, name, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}

	out, err := s.api.Failover(ctx, name, api.PromotionRequest{
		To:               s.String("to"),
		AllowDataLoss:    s.Bool("allow-data-loss"),
		OldPrimaryIsDead: s.Bool("old-primary-is-dead"),
	})
	if err := s.printChanged(out, err); err != nil || !s.Bool("wait") {
		return err
	}
	return s.waiter().Failover(ctx, before, s.String("to"))
}
