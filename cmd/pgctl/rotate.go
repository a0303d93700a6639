package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

func rotatePasswordCommand() *command {
	return selectingCommand(&command{
		Name: "rotate", ArgsUsage: "[CLUSTER] [ROLE]", Usage: "give roles new passwords",
		Description: withExamples(
			"With --keep-old, each role gets a new login, and no client is locked out; pgctl role retire ends the old\n"+
				"one later. Otherwise all its passwords end at once, as after a leak, and only open sessions stay.\n"+
				"Without ROLE, it rotates all declared roles. It exits with status 0 when the primaries have the\n"+
				"passwords. For one ROLE without --keep-old, it prints the new password.",
			"pgctl role rotate shop app --keep-old", "pgctl role rotate --team acme --keep-old",
			"pgctl role rotate shop app"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "keep-old", Usage: "add a new login, and let the old one work until it is retired"},
			allFlag("all clusters that are not stopped"),
		},
		Effect:  disrupts,
		Timeout: time.Minute,
		Prints:  []any{api.Password{}, api.ChangeResult{}, api.Answers[api.Rotations]{}},
	}, func(ctx context.Context, s *session, args []string) error {
		switch {
		case s.Bool("keep-old"):
			return s.rotate(ctx, args, api.RotationRequest{Step: api.StepAddLogin})
		case len(args) == 2:
			return rotatePassword(ctx, s, args)
		}
		return s.rotate(ctx, args, api.RotationRequest{Step: api.StepReplace})
	})
}

func retireCommand() *command {
	return selectingCommand(&command{
		Name: "retire", ArgsUsage: "[CLUSTER] [ROLE]", Usage: "end the logins that a rotation has succeeded",
		Description: withExamples(
			"This is the second step after pgctl role rotate --keep-old. It leaves out each role whose old login a\n"+
				"client still uses, names those clients, and then exits with status 1.",
			"pgctl role retire shop app --dry-run", "pgctl role retire --team acme"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "lock-out", Usage: "also end logins that clients still use"},
			allFlag("all clusters that are not stopped"),
		},
		Effect:  disrupts,
		Timeout: time.Minute,
		Prints:  []any{api.Answers[api.Rotations]{}},
	}, func(ctx context.Context, s *session, args []string) error {
		return s.rotate(ctx, args, api.RotationRequest{Step: api.StepRetire, Force: s.Bool("lock-out")})
	})
}

// rotate takes a step in the cluster in args, or in all that are selected.
func (s *session) rotate(ctx context.Context, args []string, request api.RotationRequest) error {
	if (len(args) > 0 || s.selector() != "") == s.Bool("all") {
		return usageError("give either CLUSTER, or --selector and --team, or --all")
	}
	if len(args) == 2 {
		request.Role = args[1]
	}

	if !s.Bool("dry-run") && !s.Bool("yes") && request.Step != api.StepAddLogin {
		plan, err := s.askRotations(client.DryRun(ctx), args, request)
		if err != nil {
			return err
		}
		if err := s.confirmRotations(plan); err != nil {
			return err
		}
	}

	all, err := s.askRotations(s.orDryRun(ctx), args, request)
	if err != nil {
		return err
	}
	s.noteChange(slices.ContainsFunc(all.Answers, func(r api.Rotations) bool { return r.Changes() > 0 }))
	if err := s.print(all, func(w io.Writer) { printRotations(w, all.Answers, s.Bool("dry-run")) }); err != nil {
		return err
	}

	for _, r := range all.Answers {
		if r.Changes() > 0 && !s.Bool("dry-run") {
			if err := s.awaitPasswords(ctx, r.Operation); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *session) askRotations(
	ctx context.Context, args []string, request api.RotationRequest,
) (all api.Answers[api.Rotations], err error) {
	ask := func(ctx context.Context, cluster string) (api.Rotations, error) {
		return s.api.Rotate(ctx, cluster, request)
	}
	if len(args) == 0 {
		return askAll(ctx, s, ask)
	}

	out, err := ask(ctx, args[0])
	all.Add(args[0], out, nil)
	return all, err
}

func (s *session) confirmRotations(plan api.Answers[api.Rotations]) error {
	roles := 0
	for _, r := range plan.Answers {
		roles += r.Changes()
		for _, role := range r.Roles {
			if role.Changed && len(role.Clients) > 0 {
				s.progressf("%s: %s", r.Cluster, api.LockoutWarning("as role "+role.Role, role.Clients))
			}
		}
	}
	if roles == 0 {
		return nil
	}
	return s.confirm(fmt.Sprintf("end the old passwords of %d roles, and lock out clients that use them", roles))
}

func printRotations(w io.Writer, all []api.Rotations, isPlan bool) {
	fmt.Fprintln(w, "CLUSTER\tROLE\tLOGIN\tENDED\tRESULT")
	for _, r := range all {
		for _, role := range r.Roles {
			result := "unchanged"
			switch {
			case role.Refusal != "":
				result = "refused"
			case role.Changed && isPlan:
				result = "would change"
			case role.Changed:
				result = "changed"
			}
			rowf(w, "%s\t%s\t%s\t%s\t%s\n", r.Cluster, role.Role, role.Login, listCell(role.Ended), result)
		}
	}
}
