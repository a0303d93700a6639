package main

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func reinitCommand() *command {
	return clientCommand(&command{
		Name: "reinit", ArgsUsage: "INSTANCE", Usage: "reinitialize a standby from a new base backup",
		Description: withExamples(
			"The standby is first removed from synchronous replication. Its old data directory is kept\n"+
				"next to the new one. A standby that may have the last intact data is refused.",
			"pgctl instance reinit shop-2"),
		Effect:  disrupts,
		Timeout: longWaitTimeout,
		Prints:  []any{api.ChangeResult{}},
	}, func(ctx context.Context, s *session, args []string) error {
		subject, err := s.api.ResolveInstance(ctx, args[0])
		if err != nil {
			return err
		}

		effect := "stop " + subject.Instance + ", set its data aside and copy it again"
		request := api.MaintenanceRequest{Action: api.MaintenanceReinit, Instance: subject.Instance}
		return s.carryOutOperation(ctx, s.maintenance(subject.Cluster.Name, effect, request))
	})
}

func moveCommand() *command {
	return clientCommand(&command{
		Name: "move", ArgsUsage: "INSTANCE --to-host HOST", Usage: "move an instance to another host",
		Description: withExamples(
			"Clones a new instance on HOST, and removes the old one once the new one has joined. A primary switches\n"+
				"over first, in its maintenance window: to the new instance if there is a virtual IP or a DNS name,\n"+
				"and otherwise to a standby if it has one. The move continues if this command is interrupted; repeat\n"+
				"it to follow it again. The old data directory is kept until you delete it.",
			"pgctl instance move shop-1 --to-host db-4 --dry-run",
			"pgctl instance move shop-1 --to-host db-4",
			"pgctl instance move shop-1 --cancel"),
		Effect:  disrupts,
		Timeout: longWaitTimeout,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "to-host", Usage: "`HOST` for the new instance"},
			cancelFlag("keep the instance where it is, and remove the new one"),
			nowFlag(),
		},
		Prints: []any{api.InstanceMove{}, model.Operation{}, api.ChangeResult{}},
	}, moveInstance)
}

func moveInstance(ctx context.Context, s *session, args []string) error {
	instance := args[0]
	host := s.String("to-host")
	switch {
	case s.Bool("cancel") && host != "":
		return usageError("--cancel cannot be combined with --to-host")
	case s.Bool("cancel"):
		return s.cancelMove(ctx, instance)
	case host == "":
		return usageError("no host specified").At("to-host").
			WithHint("use --to-host HOST; pgctl host list shows which have room")
	}

	detail, err := s.api.ClusterOf(ctx, instance) // after its move, the instance is gone
	if err != nil {
		return err
	}
	cluster := detail.Cluster.Name

	plan, err := s.api.Move(ctx, cluster, api.MoveRequest{Instance: instance, To: host, DryRun: true})
	if err != nil {
		return err
	}
	if err := s.print(plan, func(w io.Writer) { printMove(w, plan) }); err != nil {
		return err
	}

	changes := plan.Changed || (plan.Wait != nil && s.Bool("now"))
	if s.Bool("dry-run") || isInPlace(plan) {
		s.noteChange(changes)
		return nil
	}
	if plan.Wait != nil && !s.Bool("now") {
		s.progressf("the switchover %s; use --now to override", plan.Wait.Message)
	}
	if plan.Primary && changes {
		if err := s.confirm("disrupt connected applications with a switchover"); err != nil {
			return err
		}
	}
	return s.startMove(ctx, cluster, api.MoveRequest{Instance: instance, To: host})
}

// isInPlace reports whether the instance is on the requested host already.
func isInPlace(m api.InstanceMove) bool { return !m.Changed && m.Operation == 0 }

// startMove starts or joins a move whose plan has been shown, and follows it.
func (s *session) startMove(ctx context.Context, cluster string, request api.MoveRequest) error {
	move, err := s.api.Move(ctx, cluster, request)
	if err != nil {
		return err
	}
	s.noteChange(move.Changed)
	if err := s.print(move, func(io.Writer) {}); err != nil {
		return err
	}

	if s.Bool("now") && move.Primary {
		out, err := s.startNow(ctx, cluster, model.WorkRestart)
		if err != nil {
			return err
		}
		s.noteChange(out.Changed)
	}
	return s.follow(ctx, move.Operation)
}

func printMove(w io.Writer, m api.InstanceMove) {
	if isInPlace(m) {
		fmt.Fprintf(w, "%s is already on %s\n", m.Replacement, m.To)
		return
	}

	fmt.Fprintf(w, "add %s on %s\n", m.Replacement, m.To)
	if m.ToStandby {
		fmt.Fprintf(w, "switch over from %s to a standby, since lists of hosts lack %s\n", m.Instance, m.To)
	} else if m.Primary {
		fmt.Fprintf(w, "switch over from %s to %s\n", m.Instance, m.Replacement)
	}
	fmt.Fprintf(w, "remove %s from %s\n", m.Instance, m.From)
	for _, warning := range m.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

func (s *session) cancelMove(ctx context.Context, instance string) error {
	subject, err := s.api.ResolveInstance(ctx, instance)
	if err != nil {
		return err
	}
	list, err := s.api.Operations(ctx, subject.Cluster.Name, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}

	for _, op := range list.Operations {
		if op.Kind == model.OpMove && op.Active() && op.Target == instance {
			return s.cancelOperation(ctx, op.ID)
		}
	}
	return s.printChanged(api.ChangeResult{Meta: list.Meta, Message: instance + " is not moving"}, nil)
}
