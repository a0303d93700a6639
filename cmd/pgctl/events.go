package main

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func eventsCommand() *command {
	return clientCommand(&command{
		Name: "events", ArgsUsage: "[NAME]", Usage: "show the event log or the audit log",
		Description: withExamples("Shows the events of one cluster or, without NAME, of all clusters and hosts.",
			"pgctl events shop --follow",
			"pgctl events --audit --caller deploy"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "follow", Usage: "keep printing new events"},
			&cli.Uint64Flag{Name: "after", Usage: "show only events after `INDEX`"},
			&cli.BoolFlag{Name: "audit", Usage: "show the audit log of API requests instead"},
			&cli.StringFlag{Name: "caller", Usage: "with --audit, show only the requests of `NAME`"},
			&cli.IntFlag{Name: "limit", Value: 200, Usage: "with --audit, show the last `N` entries"},
		},
	}, showEvents)
}

func showEvents(ctx context.Context, s *session, _ []string) error {
	if s.Bool("audit") {
		return s.showAuditLog(ctx)
	}
	if s.IsSet("caller") || s.IsSet("limit") {
		return usageError("--caller and --limit need --audit")
	}

	name := s.Args().First()
	out, err := s.api.Events(ctx, name, s.Uint64("after"))
	if err != nil {
		return err
	}
	if !s.Bool("follow") {
		return s.print(out.Events, func(w io.Writer) {
			for _, e := range out.Events {
				printEvent(w, e)
			}
		})
	}

	s.slowNotice.Stop()
	after := out.Index
	for _, e := range out.Events {
		if err := s.printStreamEvent(e); err != nil {
			return err
		}
		after = max(after, e.Index)
	}
	return s.api.FollowEvents(ctx, name, after, s.printStreamEvent)
}

// printStreamEvent prints one event of a stream as a line of text, a line of JSON or a YAML document.
func (s *session) printStreamEvent(e model.Event) error {
	return s.printEntry(e, func(w io.Writer) { printEvent(w, e) })
}

func printEvent(w io.Writer, e model.Event) {
	fmt.Fprintf(w, "%s  %s\n", e.At.UTC().Format("2006-01-02T15:04:05.000Z"), wait.FormatEvent(e))
}

func (s *session) showAuditLog(ctx context.Context) error {
	out, err := s.api.Audit(ctx, s.Args().First(), s.String("caller"), client.Recent{Limit: s.Int("limit")})
	if err != nil {
		return err
	}

	return s.print(out.Entries, func(w io.Writer) {
		fmt.Fprintln(w, "TIME\tCALLER\tROLE\tSOURCE\tOUTCOME\tCLUSTER\tREQUEST")
		for _, d := range out.Entries {
			if d.Skipped > 0 {
				d.Detail += fmt.Sprintf(" (after %d more that failed)", d.Skipped)
			}
			cells := []string{
				d.Caller.Name, string(d.Caller.Role), d.From, d.Outcome, orDash(d.Cluster), d.Request + " " + d.Detail,
			}

			fmt.Fprint(w, formatTime(d.At))
			for _, cell := range cells {
				fmt.Fprint(w, "\t", untrusted.Line(cell))
			}
			fmt.Fprintln(w)

			for _, change := range d.Changes {
				fmt.Fprintf(w, "\t\t\t\t\t\t  %s\n", untrusted.Line(change))
			}
		}
	})
}
