package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func undoCommand() *command {
	return clientCommand(&command{
		Name: "changes", ArgsUsage: "NAME", Usage: "list the drops, truncations and mass changes that can be undone",
		Description: withExamples(fmt.Sprintf(
			"Reads the WAL in the recovery window for dropped databases, schemas and tables, truncations, and\n"+
				"transactions that deleted or updated at least %d rows of a table. pgctl restore --before takes the IDs.",
			api.ManyRows), "pgctl changes shop", "pgctl changes shop --since 7d --table public.orders"),
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "since", Value: "24h", Usage: "begin at `TIME`: 10m, 2d or 2026-03-01T14:30:00Z"},
			&cli.StringFlag{Name: "table", Usage: "show only the changes of [SCHEMA.]`TABLE`"},
		},
	}, listChanges)
}

func listChanges(ctx context.Context, s *session, args []string) error {
	since, err := s.pastTime("since")
	if err != nil {
		return err
	}

	out, err := s.api.Changes(ctx, args[0], since, s.String("table"), func(unread int64) {
		s.progressf("reading WAL: %s left", model.FormatBytes(unread))
	})
	if err != nil {
		return err
	}

	if err := s.print(out, func(w io.Writer) { printChanges(w, args[0], s.String("since"), out) }); err != nil {
		return err
	}
	if len(out.Problems) > 0 {
		return model.Errorf(model.CodeUnavailable, "the list is incomplete: %s", out.Problems[0])
	}
	return nil
}

func printChanges(w io.Writer, cluster, since string, out api.DataChanges) {
	if len(out.Changes) == 0 {
		if !out.Begins.IsZero() {
			since = out.Begins.UTC().Format(time.RFC3339) + ", when the oldest backup ended"
		}
		fmt.Fprintf(w, "no destructive commit was found since %s\n", since)
		return
	}

	fmt.Fprintln(w, "ID\tCOMMITTED\tCHANGE\tDATABASE\tOBJECT\tROWS\tBY\tSTATEMENT")
	for _, c := range out.Changes {
		rows := "-"
		if c.Rows > 0 {
			rows = fmt.Sprint(c.Rows)
		}

		by := "-"
		statement := "-"
		if s := c.Session; s != nil {
			by = s.User + " " + s.Application + " " + s.Client
			statement = s.Statement
		}

		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%.60s\n", c.ID, c.Time.Format(time.RFC3339), c.Kind,
			untrusted.Line(c.Database), untrusted.Line(c.Describe()), rows, untrusted.Line(by), untrusted.Line(statement))
	}

	if out.More {
		fmt.Fprintln(w, "\nThere are more; narrow the list with --since or --table.")
	}
	fmt.Fprintf(w, "\nTo undo the first: %s --wait\n", out.Changes[0].UndoCommand(cluster))
}
