package main

import (
	"context"
	"fmt"
	"io"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func passwordCommand() *command {
	return clientCommand(&command{
		Name: "password", ArgsUsage: "CLUSTER ROLE", Usage: "print a role's password",
		Description: withExamples(
			"Prints the password that pgctl keeps for the role, or for a login that a rotation has added.",
			"pgctl role password shop app"),
		Prints: []any{api.Password{}},
	}, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.Password(ctx, args[0], args[1])
		if err != nil {
			return err
		}
		if out.NewerLogin != "" {
			s.progressf("%s has been rotated; applications should log in as %s", out.User, out.NewerLogin)
		}
		return s.printPassword(out)
	})
}

func rotatePassword(ctx context.Context, s *session, args []string) error {
	cluster := args[0]
	role := args[1]
	plan, err := s.api.RotatePassword(client.DryRun(ctx), cluster, role)
	if err != nil {
		return err
	}

	effect := fmt.Sprintf("replace the password of %s in %s, and lock out clients that use the old one", role, cluster)
	if s.Bool("dry-run") {
		return s.printChanged(api.ChangeResult{Meta: plan.Meta, Changed: true, Message: "this would " + effect}, nil)
	}
	if err := s.confirm(effect); err != nil {
		return err
	}

	out, err := s.api.RotatePassword(ctx, cluster, role)
	if err != nil {
		return err
	}
	s.noteChange(true)
	if err := s.printPassword(out); err != nil {
		return err
	}
	return s.awaitPasswords(ctx, out.Operation)
}

func (s *session) printPassword(out api.Password) error {
	s.protectOutput()
	return s.print(out, func(w io.Writer) { fmt.Fprintln(w, out.Password) })
}

// awaitPasswords waits for the operations that put new passwords into effect, unless the command is not to wait.
func (s *session) awaitPasswords(ctx context.Context, ids ...model.OperationID) error {
	if !s.waits() {
		return nil
	}
	for _, id := range ids {
		if err := s.await(ctx, id); err != nil {
			return err
		}
	}
	return nil
}
