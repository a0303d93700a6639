package main

import (
	"context"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// startSwitchoverNotice replaces slowNotice by one that says what a switchover is waiting for. to may be empty.
func (s *session) startSwitchoverNotice(cluster, to string) {
	s.slowNotice.Stop()
	s.slowNotice = startChangingNotice(s.App.ErrWriter, func(ctx context.Context) string {
		ctx, cancel := context.WithTimeout(ctx, progressDelay)
		defer cancel()

		detail, err := s.api.Cluster(ctx, cluster, client.ReadOptions{})
		if err != nil {
			return "waiting for a response ..."
		}
		return switchoverNotice(detail, to)
	})
}

func switchoverNotice(detail api.ClusterDetail, to string) string {
	for _, i := range detail.Instances {
		isCandidate := to == "" || to == i.Name
		if isCandidate && i.Live != nil && i.Live.Warmth.State == model.WarmthLoading {
			return i.Live.Warmth.Describe(i.Name) + " ..."
		}
	}
	return "waiting for a checkpoint, and for any poolers to pause ..."
}

func switchoverCommand() *command {
	return clientCommand(&command{
		Name: "switchover", ArgsUsage: "NAME", Usage: "move the primary role to a standby without data loss",
		Description: withExamples(
			"Requires a running primary. If the primary is lost, see pgctl failover. Outside the cluster's\n"+
				"maintenance window it needs --now or --at. A cold standby first gets up to 15 seconds to load\n"+
				"the primary's hot blocks.",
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
		}
		s.startSwitchoverNotice(args[0], s.String("to"))
		defer s.slowNotice.Stop()

		out, err := s.api.Switchover(ctx, args[0], api.PromotionRequest{
			To:                   s.String("to"),
			Now:                  s.Bool("now"),
			AllowSlotLoss:        s.Bool("allow-slot-loss"),
			AllowCollationChange: s.Bool("allow-collation-change"),
		})
		return s.followChange(ctx, out, err)
	})
}

func failoverCommand() *command {
	return clientCommand(&command{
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
