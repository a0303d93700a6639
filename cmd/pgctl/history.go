package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func historyCommand() *cli.Command {
	return clusterCommand(&cli.Command{
		Name: "history", ArgsUsage: "NAME", Usage: "show a cluster's timelines and failover durations",
	}, func(ctx context.Context, s *session, args []string) error {
		out, err := s.api.Cluster(ctx, args[0], client.ReadOptions{})
		if err != nil {
			return err
		}
		if out.Leadership == nil {
			return model.Errorf(model.CodeNotFound, "cluster %s has no timeline history yet", args[0])
		}

		events, err := s.api.Events(ctx, args[0], 0)
		if err != nil {
			return err
		}
		return s.print(out.Leadership.History, func(w io.Writer) { printHistory(w, out, events.Events) })
	})
}

// printHistory prints a cluster's timelines, oldest first, followed by promotions made outside pgctl, which
// are recorded only as events.
func printHistory(w io.Writer, d api.ClusterDetail, events []model.Event) {
	names := map[model.Incarnation]string{}
	for _, i := range d.Instances {
		names[i.Incarnation] = i.Name
	}

	fmt.Fprintln(w,
		"TIMELINE\tTIME\tEPOCH\tPRIMARY\tSTATE\tSWITCHPOINT\tDURATION\tDETECTION\tELECTION\tPROMOTION\tOPENING\tREASON")
	for _, r := range d.Leadership.History {
		primary := names[r.Primary]
		if primary == "" {
			primary = cmp.Or(electedIn(r.Epoch, events), string(r.Primary)) + " (removed)"
		}
		at := "-"
		if r.Switch > 0 {
			at = fmt.Sprintf("%d@%s", r.Parent, r.Switch)
		}
		durations := []string{"-", "-", "-", "-", "-"}
		if p := r.Durations; p.Opening > 0 {
			for i, t := range []time.Duration{p.Total(), p.Detection, p.Election, p.Promotion, p.Opening} {
				durations[i] = t.Round(10 * time.Millisecond).String()
			}
		}

		fmt.Fprintf(w, "%d\t%s\t%d\t%s\t%s\t%s\t%s\t%s\n", r.Timeline, r.At.UTC().Format(time.RFC3339), r.Epoch,
			primary, r.State, at, strings.Join(durations, "\t"), r.Reason)
	}

	for _, e := range events {
		if e.Kind == "timeline.foreign" {
			fmt.Fprintf(w, "-\t%s\t-\t%s\t%s%s\t%s\n",
				e.At.UTC().Format(time.RFC3339), e.Instance, model.TimelineForeign, strings.Repeat("\t-", 6), e.Message)
		}
	}
}

// electedIn returns the name of the instance that became primary in epoch, or "" if events do not go back that far.
func electedIn(epoch model.Epoch, events []model.Event) (name string) {
	for _, e := range events { // the last match counts, since events outlive a cluster of the same name
		if e.Epoch == epoch && (e.Kind == "primary.elected" || e.Kind == "cluster.created") {
			name = e.Instance
		}
	}
	return name
}
