package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/model"
)

func operationGroup() *command {
	return group("operation", "list, follow, start or cancel backups, restarts and other operations",
		listOperationsCommand(), waitOperationCommand(), cancelOperationCommand(), operationSQLCommand(),
		startPlannedCommand(), continuePlannedCommand())
}

func listOperationsCommand() *command {
	return selectingCommand(&command{
		Name: "list", ArgsUsage: "[CLUSTER]", Usage: "list operations, or planned restarts and upgrades",
		Description: withExamples(
			"Lists the operations in progress, and the last five of each kind that have ended.\n\n"+
				"Planned work begins in a cluster's maintenance window, in as many clusters at a time as the\n"+
				"setting workers allows. If a change fails in one cluster, it is held back in the others.",
			"pgctl operation list shop --since 1d",
			"pgctl operation list --planned"),
		Flags: []cli.Flag{
			sinceFlag(""),
			&cli.BoolFlag{Name: "planned", Usage: "list the clusters whose planned work is pending, running or has failed"},
		},
		Prints: []any{[]model.Operation{}, []api.ClusterStatus{}},
	}, listOperations)
}

func waitOperationCommand() *command {
	return clientCommand(&command{
		Name: "wait", ArgsUsage: "OPERATION", Usage: "follow an operation; the exit status is 0 if it succeeds",
		Description: withExamples(
			"Also waits for a maintenance window or a scheduled time within --timeout. If the operation is due\n"+
				"later, or awaits a person, the exit status is 11.",
			"pgctl operation wait 12"),
		Flags:  []cli.Flag{timeoutFlag(longWaitTimeout)},
		Prints: []any{model.Operation{}},
	}, operationAction((*session).awaitOperation))
}

func cancelOperationCommand() *command {
	return clientCommand(&command{
		Name: "cancel", ArgsUsage: "OPERATION", Usage: "cancel an operation, if it is not too far along",
		Description: withExamples("OPERATION is a number from pgctl operation list.", "pgctl operation cancel 12"),
		Effect:      modifies,
		Prints:      []any{model.Operation{}},
	}, operationAction((*session).cancelOperation))
}

func operationSQLCommand() *command {
	return clientCommand(&command{
		Name: "sql", ArgsUsage: "OPERATION", Usage: "print what the restore of a database or table has left out, as SQL",
		Description: withExamples("It runs none of the statements.", "pgctl operation sql 12 > rest.sql"),
		Prints:      []any{operationScript{}},
	}, operationAction((*session).printOperationSQL))
}

// operationAction returns the action of a command whose only argument is an operation.
func operationAction(do func(*session, context.Context, model.OperationID) error) action {
	return func(ctx context.Context, s *session, args []string) error {
		id, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return usageError("%q is not the number of an operation", args[0]).WithHint("see pgctl operation list")
		}
		return do(s, ctx, model.OperationID(id))
	}
}

func listOperations(ctx context.Context, s *session, _ []string) error {
	switch {
	case s.Bool("planned") && s.IsSet("since"):
		return usageError("--planned and --since cannot be used together")
	case s.Bool("planned"):
		return s.listPlanned(ctx, s.Args().First())
	}

	out, err := s.api.Operations(ctx, s.Args().First(), client.ReadOptions{})
	if err != nil {
		return err
	}
	if text := s.String("since"); text != "" {
		since, err := model.ParsePastTime(text, "since", time.Now())
		if err != nil {
			return err
		}
		out.Operations = slices.DeleteFunc(out.Operations, func(op model.Operation) bool {
			return !op.Active() && op.Finished.Before(since)
		})
	}

	return s.print(out.Operations, func(w io.Writer) {
		fmt.Fprintln(w, "ID\tCLUSTER\tKIND\tPHASE\tCREATED\tTOOK\tDETAIL")
		for _, op := range out.Operations {
			took := "-"
			if !op.Started.IsZero() {
				end := cmp.Or(op.Finished, time.Now())
				took = model.FormatDuration(end.Sub(op.Started).Round(time.Second))
			}
			rowf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", op.ID, op.Cluster, op.Kind, op.Phase,
				formatTime(op.Created), took, op.Describe())
		}
	})
}

func (s *session) cancelOperation(ctx context.Context, id model.OperationID) error {
	outcome := "is canceled"
	if s.Bool("dry-run") {
		outcome = "would be canceled"
	}
	out, err := s.api.CancelOperation(s.orDryRun(ctx), id)
	if err != nil {
		return err
	}

	s.noteChange(out.Changed)
	op := out.Operation
	return s.print(op, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s\n", op.Cluster, cmp.Or(out.Message, op.String()+" "+outcome))
	})
}

type operationScript struct {
	SQL string `json:"sql"`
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
		return s.print(operationScript{SQL: script}, nil)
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
		s.progressf("cannot tell whether more was left out: %v; try pgctl operation sql %d", err, op.ID)
		return
	}

	findings, _, hasSQL := strings.Cut(script, "\n\n")
	for line := range strings.Lines(findings) {
		s.progressf("  %s", strings.TrimSpace(strings.TrimPrefix(line, "--")))
	}
	if hasSQL {
		s.progressf("save the SQL of what was left out with pgctl operation sql %d > rest.sql", op.ID)
	}
}

// awaitOperation follows an operation and prints its result.
func (s *session) awaitOperation(ctx context.Context, id model.OperationID) error {
	waiter := s.waiter()
	waiter.Patient = s.command.Effect == reads // a change returns as soon as its work is pending
	op, err := waiter.Operation(ctx, id)
	s.listLeftOut(ctx, op)
	if op.ID == 0 {
		return err
	}

	s.result.Followed = &op
	return cmp.Or(err, s.print(op, func(w io.Writer) {
		if op.TookEffect() {
			fmt.Fprintf(w, "%s: %s\n", op.Cluster, op.Result)
		}
	}))
}

// awaitManifest waits until a cluster runs as its manifest declares at the given store index.
func (s *session) awaitManifest(ctx context.Context, name string, index uint64) error {
	return s.waiter().Applied(ctx, map[string]wait.Change{name: {Index: index, Repeated: !s.result.Changed}})
}
