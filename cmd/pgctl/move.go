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

func moveCommand() *command {
	return clientCommand(&command{
		Name: "move", ArgsUsage: "INSTANCE --to HOST", Usage: "move an instance to another host",
		Description: withExamples(
			"Clones a new instance on HOST, and removes the old one once the new one has joined. A primary switches\n"+
				"over to the new instance first, in its maintenance window. The move continues if this command is\n"+
				"interrupted; repeat it to follow it again. The old data directory is kept until you delete it.",
			"pgctl move shop-1 --to db-4 --dry-run",
			"pgctl move shop-1 --to db-4 --wait",
			"pgctl move shop-1 --cancel"),
		Flags: slices.Concat([]cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "`HOST` for the new instance"},
			&cli.BoolFlag{Name: "cancel", Usage: "keep the instance where it is, and remove the new one"},
			yesFlag(),
			dryRunFlag(), nowFlag(),
		}, waitFlags(defaultWaitTimeout)),
	}, moveInstance)
}

func moveInstance(ctx context.Context, s *session, args []string) error {
	cluster, ordinal := model.SplitInstanceName(args[0])
	follower, err := s.api.Cluster(ctx, model.FollowerOf(cluster), client.ReadOptions{})
	if err == nil && follower.Cluster.HasOrdinal(ordinal) {
		cluster = follower.Cluster.Name
	}

	switch {
	case cluster == "":
		return usageError("%q is not the name of an instance", args[0]).WithHint("pgctl show NAME lists the instances")
	case s.Bool("cancel") && (s.String("to") != "" || s.Bool("dry-run")):
		return usageError("--cancel cannot be combined with --to or --dry-run")
	case s.Bool("cancel"):
		return s.cancelMove(ctx, cluster, args[0])
	case s.String("to") == "":
		return usageError("no host specified").At("to").WithHint("use --to HOST; pgctl hosts shows which have room")
	}

	request := api.MoveRequest{Instance: args[0], To: s.String("to"), DryRun: true}
	move, err := s.api.Move(ctx, cluster, request)
	if err != nil {
		return err
	}

	if err := s.print(move, func(w io.Writer) { printMove(w, move) }); err != nil || s.Bool("dry-run") {
		return err
	}
	if move.Wait != nil && !s.Bool("now") {
		s.progressf("the switchover %s; use --now to override", move.Wait.Message)
	}
	if move.Primary {
		if err := s.confirm("disrupt connected applications with a switchover"); err != nil {
			return err
		}
	}

	request.DryRun = false
	move, err = s.api.Move(ctx, cluster, request)
	if err != nil {
		return err
	}
	if s.Bool("now") && move.Primary {
		if _, err := s.startNow(ctx, cluster, model.WorkRestart); err != nil {
			return err
		}
	}
	return s.follow(ctx, move.Operation)
}

func printMove(w io.Writer, m api.InstanceMove) {
	fmt.Fprintf(w, "add %s on %s\n", m.Replacement, m.To)
	if m.Primary {
		fmt.Fprintf(w, "switch over from %s to %s\n", m.Instance, m.Replacement)
	}
	fmt.Fprintf(w, "remove %s from %s\n", m.Instance, m.From)
	for _, warning := range m.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

func (s *session) cancelMove(ctx context.Context, cluster, instance string) error {
	list, err := s.api.Operations(ctx, cluster, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}

	for _, op := range list.Operations {
		if op.Kind == model.OpMove && op.Active() && op.Target == instance {
			return s.cancelOperation(ctx, op.ID)
		}
	}
	return model.Errorf(model.CodeNotFound, "cluster %s has no instance %q that is moving", cluster, instance)
}
