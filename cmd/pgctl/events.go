package main

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func eventsCommand() *command {
	return selectingCommand(&command{
		Name: "events", ArgsUsage: "[CLUSTER]", Usage: "show the event log or the audit log",
		Description: withExamples("Shows the events of one cluster or, without CLUSTER, of all clusters and hosts.",
			"pgctl events shop -f",
			"pgctl events --since 2h",
			"pgctl events --audit --caller deploy"),
		Flags: []cli.Flag{
			followFlag(),
			sinceFlag(""),
			limitFlag(200, "show the latest `NUMBER` entries; --since alone shows all"),
			&cli.Uint64Flag{Name: "after", Usage: "show all events after `INDEX`"},
			&cli.BoolFlag{Name: "audit", Usage: "show the audit log of API requests instead"},
			&cli.StringFlag{Name: "caller", Usage: "with --audit, show only the requests of `CALLER`"},
		},
		Prints: []any{[]model.Event{}, model.Event{}, []model.AuditEntry{}},
	}, showEvents)
}

func showEvents(ctx context.Context, s *session, _ []string) error {
	switch {
	case s.Bool("audit") && (s.Bool("follow") || s.IsSet("after")):
		return usageError("--audit cannot be combined with --follow or --after")
	case s.Bool("audit") && s.selector() != "":
		return usageError("--audit cannot be combined with --selector or --team")
	case s.Bool("audit"):
		return s.showAuditLog(ctx)
	case s.IsSet("caller"):
		return usageError("--caller needs --audit")
	case s.IsSet("after") && (s.IsSet("since") || s.IsSet("limit")):
		return usageError("--after cannot be combined with --since or --limit")
	}

	name := s.Args().First()
	out, err := s.selectEvents(ctx, name)
	if err != nil {
		return err
	}
	if !s.Bool("follow") {
		defer s.noteOmitted(out.Omitted)
		return s.print(out.Events, func(w io.Writer) {
			for _, e := range out.Events {
				printEvent(w, e)
			}
		})
	}

	s.slowNotice.Stop()
	s.noteOmitted(out.Omitted)
	after := out.Index
	for _, e := range out.Events {
		if err := s.printStreamEvent(e); err != nil {
			return err
		}
		after = max(after, e.Index)
	}
	return s.api.FollowEvents(ctx, name, after, s.printStreamEvent)
}

// selectEvents returns the events that the options select. Those that it omits are earlier ones.
func (s *session) selectEvents(ctx context.Context, cluster string) (api.Events, error) {
	if after := s.Uint64("after"); after > 0 {
		return s.eventsAfter(ctx, cluster, after)
	}

	recent, err := s.recent()
	if err != nil {
		return api.Events{}, err
	}
	return s.api.RecentEvents(ctx, cluster, recent)
}

func (s *session) eventsAfter(ctx context.Context, cluster string, index uint64) (api.Events, error) {
	var all []model.Event
	for {
		page, err := s.api.Events(ctx, cluster, index)
		all = append(all, page.Events...)
		if err != nil || page.Omitted == 0 {
			return api.Events{Meta: page.Meta, Events: all}, err
		}
		index = all[len(all)-1].Index
	}
}

// recent returns what --since and --limit select. The default limit does not apply to --since.
func (s *session) recent() (client.Recent, error) {
	limit := s.Int("limit")
	if limit < 1 {
		return client.Recent{}, usageError("must be at least 1").At("limit")
	}

	since, err := s.pastTime("since")
	if since != "" && !s.IsSet("limit") {
		limit = 0
	}
	return client.Recent{Since: since, Limit: limit}, err
}

func (s *session) noteOmitted(count int) {
	if count > 0 {
		s.progressf("earlier entries left out: %d; use --since or --limit to see them", count)
	}
}

// printStreamEvent prints one event of a stream as a line of text, a line of JSON or a YAML document.
func (s *session) printStreamEvent(e model.Event) error {
	return s.printEntry(e, func(w io.Writer) { printEvent(w, e) })
}

func printEvent(w io.Writer, e model.Event) {
	fmt.Fprintf(w, "%s  %s\n", e.At.UTC().Format("2006-01-02T15:04:05.000Z"), wait.FormatEvent(e))
}

func (s *session) showAuditLog(ctx context.Context) error {
	recent, err := s.recent()
	if err != nil {
		return err
	}
	out, err := s.api.Audit(ctx, s.Args().First(), s.String("caller"), recent)
	if err != nil {
		return err
	}

	defer s.noteOmitted(out.Omitted)
	return s.print(out.Entries, func(w io.Writer) {
		fmt.Fprintln(w, "TIME\tCALLER\tROLE\tSOURCE\tOUTCOME\tCLUSTER\tREQUEST")
		for _, d := range out.Entries {
			if d.Skipped > 0 {
				d.Detail += fmt.Sprintf(" (after %d more that failed)", d.Skipped)
			}
			rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", formatTime(d.At), d.Caller.Name, d.Caller.Role, d.From, d.Outcome,
				orDash(d.Cluster), untrusted.Line(d.Request+" "+d.Detail))

			for _, change := range d.Changes {
				rowf(w, "\t\t\t\t\t\t  %s\n", untrusted.Line(change))
			}
		}
	})
}
