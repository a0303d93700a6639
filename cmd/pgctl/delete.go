package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func deleteCommand() *command {
	return clientCommand(&command{
		Name: "delete", ArgsUsage: "NAME", Usage: "stop a cluster and remove its data after a retention period",
		Description: withExamples(
			"Prompts for the cluster name as confirmation; in scripts, use --confirm NAME. During the\n"+
				"retention period, pgctl undelete restores the cluster. The data is not removed before its\n"+
				"last WAL is archived, unless the prompt has named WAL that cannot be.",
			"pgctl delete shop",
			"pgctl delete shop --confirm shop --keep 12h"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "keep", Value: "7d", Usage: "keep the data for `DURATION`, such as 12h or 1d12h"},
			&cli.BoolFlag{Name: "take-over", Usage: "delete a cluster that is managed from git or Kubernetes"},
		}, confirmFlags(), waitFlags(defaultWaitTimeout)),
	}, deleteCluster)
}

func deleteCluster(ctx context.Context, s *session, args []string) error {
	name := args[0]
	keep, err := model.ParseDuration(s.String("keep"), "keep")
	if err != nil {
		return err
	}
	detail, err := s.api.Cluster(ctx, name, client.ReadOptions{})
	if err != nil {
		return err
	}

	if detail.Cluster.Deleted != nil && !s.IsSet("keep") {
		s.progressf("cluster %s is already deleted; use --keep to change the retention period", name)
		if !s.Bool("wait") {
			return nil
		}

		all, err := s.api.Operations(ctx, name, client.ReadOptions{})
		if err != nil {
			return err
		}
		id := model.OperationID(0)
		for _, op := range all.Operations {
			if op.Kind == model.OpDelete {
				id = op.ID
			}
		}
		return s.await(ctx, id)
	}

	claim := api.Claim{TakeOver: s.Bool("take-over")}
	if err := detail.Cluster.CheckManifestSource(claim.Source, claim.TakeOver); err != nil {
		return err
	}

	effect := fmt.Sprintf("stop cluster %s and remove its data after %s", name, model.FormatDuration(keep))
	remove := s.api.Delete
	if detail.WALAtRisk != "" {
		s.progressf("warning: the archive lacks %s", detail.WALAtRisk)
		effect += ", including WAL that is not archived by then"
		remove = s.api.DeleteDiscardingWAL
	}
	if detail.Cluster.Deleted == nil {
		s.warnOfClients(ctx, name, "cluster", name)
	}
	if err := s.confirmByName(name, effect); err != nil {
		return err
	}

	out, err := remove(ctx, claim, name, keep)
	return s.followChange(ctx, out, err)
}

func undeleteCommand() *command {
	return clientCommand(&command{
		Name: "undelete", ArgsUsage: "NAME", Usage: "restore a deleted cluster within its retention period",
		Flags: waitFlags(defaultWaitTimeout),
	}, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.Undelete(ctx, api.Claim{}, args[0])
		if err := s.printChanged(out, err); err != nil || !s.Bool("wait") {
			return err
		}
		return s.awaitManifest(ctx, args[0], out.Index)
	})
}
