package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func historyCommand() *command {
	return clientCommand(&command{
		Name: "history", ArgsUsage: "CLUSTER", Usage: "tell a cluster's failovers, outages and restores",
		Description: withExamples(
			"Each incident says what failed, how long clients waited, whether commits were lost, what pgctl did and\n"+
				"what is left to do. An operation that stops the cluster or changes its data is listed too, with who asked\n"+
				"for it. The latest comes last.",
			"pgctl history shop --since 7d", "pgctl history shop --limit 1 --with-events"),
		Flags: []cli.Flag{
			sinceFlag(""),
			limitFlag(20, "show the latest `NUMBER` incidents; --since alone shows all"),
			&cli.BoolFlag{Name: "with-events", Usage: "list the events under each incident"},
			&cli.BoolFlag{Name: "timelines", Usage: "list PostgreSQL's timelines instead, with the stages of each promotion"},
		},
		Prints: []any{[]api.Incident{}, []model.TimelineRecord{}},
	}, func(ctx context.Context, s *session, args []string) error {
		if s.Bool("timelines") {
			return s.showTimelines(ctx, args[0])
		}

		recent, err := s.recent()
		if err != nil {
			return err
		}
		out, err := s.api.Incidents(ctx, args[0], recent)
		if err != nil {
			return err
		}
		return s.print(out.Incidents, func(w io.Writer) {
			if len(out.Incidents) == 0 {
				fmt.Fprintf(w, "no failover, switchover or outage of %s is recorded\n", args[0])
			}
			for n, i := range out.Incidents {
				if n > 0 {
					fmt.Fprintln(w)
				}
				printIncident(w, i, s.Bool("with-events"))
			}
			fmt.Fprintf(w, "\nfor tables or rows that a statement has removed, see pgctl undo %s\n", args[0])
		})
	})
}

func printIncident(w io.Writer, i api.Incident, withEvents bool) {
	if i.Ongoing {
		i.Title += ", still going on"
	}
	if len(i.Actions) == 0 {
		i.Actions = []string{"no action is recorded"}
	}
	if len(i.Tasks) == 0 {
		i.Tasks = []string{"nothing"}
	}

	row := func(label string, lines ...string) {
		for _, line := range lines {
			rowf(w, "  %s\t%s\n", label, untrusted.Line(line))
			label = ""
		}
	}
	began := i.Began.UTC().Format(time.RFC3339)
	if i.BeganUnknown {
		began = "-"
	}
	fmt.Fprintf(w, "%s  %s\n", began, untrusted.Line(i.Title))
	if i.RequestedBy != "" {
		row("asked by:", i.RequestedBy)
	}
	row("cause:", i.Cause)
	row("clients:", i.Wait)
	row("data loss:", string(i.Loss)+": "+i.LossReason)
	row("pgctl:", i.Actions...)
	row("to do:", i.Tasks...)

	if withEvents {
		var lines []string
		for _, e := range i.Events {
			lines = append(lines, e.At.UTC().Format("2006-01-02T15:04:05.000Z ")+e.Message)
		}
		row("events:", lines...)
	}
}

func (s *session) showTimelines(ctx context.Context, name string) error {
	if s.IsSet("since") || s.IsSet("limit") {
		return usageError("--since and --limit select incidents; --timelines lists all timelines")
	}

	out, err := s.api.Cluster(ctx, name, client.ReadOptions{})
	if err != nil {
		return err
	}
	if out.Leadership == nil {
		return model.Errorf(model.CodeNotFound, "cluster %s has no timeline history yet", name)
	}

	events, err := s.api.Events(ctx, name, 0)
	if err != nil {
		return err
	}
	return s.print(out.Leadership.History, func(w io.Writer) { printTimelines(w, out, events.Events) })
}

// printTimelines prints a cluster's timelines, oldest first, followed by promotions made outside pgctl, which
// are recorded only as events.
func printTimelines(w io.Writer, d api.ClusterDetail, events []model.Event) {
	names := map[model.Incarnation]string{}
	for _, i := range d.Instances {
		names[i.Incarnation] = i.Name
	}

	fmt.Fprintln(w, "TIMELINE\tTIME\tEPOCH\tPRIMARY\tSTATE\tSWITCHPOINT\t"+
		"DURATION\tDETECTION\tBEFORE REQUEST\tELECTION\tPROMOTION\tOPENING\tCHOICE")
	for _, r := range d.Leadership.History {
		primary := names[r.Primary]
		if primary == "" {
			primary = cmp.Or(electedIn(r.Epoch, events), string(r.Primary)) + " (removed)"
		}
		at := "-"
		if r.Switch > 0 {
			at = fmt.Sprintf("%d@%s", r.Parent, r.Switch)
		}
		durations := cells{"-", "-", "-", "-", "-", "-"}
		if p := r.Durations; p.Opening > 0 {
			for i, t := range []time.Duration{p.Total(), p.Detection, p.BeforeRequest, p.Election, p.Promotion, p.Opening} {
				durations[i] = t.Round(10 * time.Millisecond).String()
			}
		}

		rowf(w, "%d\t%s\t%d\t%s\t%s\t%s\t%s\t%s\n", r.Timeline, r.At.UTC().Format(time.RFC3339), r.Epoch,
			primary, r.State, at, durations, r.Reason)
	}

	for _, e := range events {
		if e.Kind == model.EventTimelineForeign {
			rowf(w, "-\t%s\t-\t%s\t%s\t%s\t%s\n",
				e.At.UTC().Format(time.RFC3339), e.Instance, model.TimelineForeign, slices.Repeat(cells{"-"}, 7), e.Message)
		}
	}
}

// electedIn returns the name of the instance that became primary in epoch, or "" if events do not go back that far.
func electedIn(epoch model.Epoch, events []model.Event) (name string) {
	for _, e := range events { // the last match counts, since events outlive a cluster of the same name
		if e.Epoch == epoch && (e.Kind == model.EventPrimaryElected || e.Kind == model.EventClusterCreated) {
			name = e.Instance
		}
	}
	return name
}
