package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/model"
)

func operationGroup() *command {
	withID := func(do func(*session, context.Context, model.OperationID) error) action {
		return func(ctx context.Context, s *session, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return usageError("%q is not the number of an operation", args[0]).WithHint("see pgctl operations")
			}
			return do(s, ctx, model.OperationID(id))
		}
	}

	return clientCommand(&command{
		Name: "operations", ArgsUsage: "[CLUSTER]", Usage: "list, follow or cancel backups, restarts and other operations",
		Description: withExamples("Lists the operations in progress, and the last five of each kind that have ended.",
			"pgctl operations shop", "pgctl operations wait 12", "pgctl operations cancel 12",
			"pgctl operations sql 12 > rest.sql"),
		Subcommands: []*command{
			{
				Name: "wait", ArgsUsage: "ID", Usage: "follow an operation; the exit status is 0 if it succeeds",
				Flags: append(clientFlags(),
					durationFlag("timeout", longWaitTimeout, "maximum `DURATION` to wait")),
				Run: connected(withID((*session).awaitOperation)),
			},
			clientCommand(&command{
				Name: "cancel", ArgsUsage: "ID", Usage: "cancel an operation, if it is not too far along",
			}, withID((*session).cancelOperation)),
			clientCommand(&command{
				Name: "sql", ArgsUsage: "ID", Usage: "print what the restore of a database or table has left out, as SQL",
			}, withID((*session).printOperationSQL)),
		},
	}, listOperations)
}

func listOperations(ctx context.Context, s *session, _ []string) error {
	out, err := s.api.Operations(ctx, s.Args().First(), client.ReadOptions{})
	if err != nil {
		return err
	}

	return s.print(out.Operations, func(w io.Writer) {
		fmt.Fprintln(w, "ID\tCLUSTER\tKIND\tPHASE\tCREATED\tTOOK\tDETAIL")
		for _, op := range out.Operations {
			took := "-"
			if !op.Started.IsZero() {
				end := cmp.Or(op.Finished, time.Now())
				took = model.FormatDuration(end.Sub(op.Started).Round(time.Second))
			}
			fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", op.ID, op.Cluster, op.Kind, op.Phase,
				formatTime(op.Created), took, op.Describe())
		}
	})
}

func (s *session) cancelOperation(ctx context.Context, id model.OperationID) error {
	out, err := s.api.CancelOperation(ctx, id)
	op := out.Operation
	if err != nil {
		return err
	}
	return s.print(op, func(w io.Writer) { fmt.Fprintf(w, "%s: %s is canceled\n", op.Cluster, op) })
}

func (s *session) printOperationSQL(ctx context.Context, id model.OperationID) error {
	op, err := s.api.Operation(ctx, id, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	script, err := s.api.OperationSQL(ctx, op)
	if err != nil {
		return err
	}
	if s.format != "table" {
		return s.print(map[string]string{"sql": script}, nil)
	}

	s.slowNotice.Stop()
	out := s.raw // escapes would change the statements
	if term.IsTerminal(int(os.Stdout.Fd())) {
		out = s.App.Writer
	}
	_, err = io.WriteString(out, script)
	return err
}

// listLeftOut shows all that the restore of a database or table has found. Its result has room only for a few.
func (s *session) listLeftOut(ctx context.Context, op model.Operation) {
	if op.Object == nil || op.Result == "" {
		return
	}
	script, err := s.api.OperationSQL(ctx, op)
	if err != nil {
		s.progressf("cannot tell whether more was left out: %v; try pgctl operations sql %d", err, op.ID)
		return
	}

	findings, _, hasSQL := strings.Cut(script, "\n\n")
	for line := range strings.Lines(findings) {
		s.progressf("  %s", strings.TrimSpace(strings.TrimPrefix(line, "--")))
	}
	if hasSQL {
		s.progressf("save the SQL of what was left out with pgctl operations sql %d > rest.sql", op.ID)
	}
}

// awaitOperation follows an operation and prints its result.
func (s *session) awaitOperation(ctx context.Context, id model.OperationID) error {
	op, err := s.waiter().Operation(ctx, id)
	s.listLeftOut(ctx, op)
	if err != nil {
		return err
	}
	return s.print(op, func(w io.Writer) { fmt.Fprintf(w, "%s: %s\n", op.Cluster, op.Result) })
}

// awaitManifest waits until a cluster runs as its manifest declares at the given store index.
func (s *session) awaitManifest(ctx context.Context, name string, index uint64) error {
	return s.waiter().Applied(ctx, map[string]wait.Change{name: {Index: index}})
}

// TODO: delete; use carryOut.
func (s *session) followChange(ctx context.Context, out api.ChangeResult, err error) error {
	if err := s.printChanged(out, err); err != nil {
		return err
	}
	return s.follow(ctx, out.Operation)
}
