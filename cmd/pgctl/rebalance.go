package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/rebalance"
)

func rebalanceCommand() *cli.Command {
	return &cli.Command{
		Name: "rebalance", Usage: "spread primaries evenly over the hosts with switchovers",
		Description: withExamples(
			"Prints a plan and, after confirmation, switches one cluster over at a time. It waits until each is\n"+
				"healthy again and stops at the first failure. Clusters that are not healthy, or outside their\n"+
				"maintenance window, are left alone.",
			"pgctl rebalance --dry-run",
			"pgctl rebalance --yes"),
		Flags: slices.Concat([]cli.Flag{
			dryRunFlag(),
			nowFlag(),
			yesFlag(),
			&cli.DurationFlag{Name: "timeout", Value: defaultWaitTimeout, Usage: "maximum `DURATION` of each switchover"},
		}, clientFlags()),
		Action: clientAction("", rebalancePrimaries),
	}
}

func rebalancePrimaries(ctx context.Context, s *session, _ []string) error {
	plan, err := s.api.PlanRebalance(ctx, s.Bool("now"), client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	err = s.print(plan, func(w io.Writer) { printRebalancePlan(w, plan) })
	if err != nil || s.Bool("dry-run") || len(plan.Moves) == 0 {
		return err
	}
	if err := s.confirm("disrupt connected applications with each switchover"); err != nil {
		return err
	}
	for n, m := range plan.Moves {
		s.progressf("%s: switching over to %s (%d of %d)", m.Cluster, m.To, n+1, len(plan.Moves))
		if err := s.waiter().Move(ctx, m, s.Bool("now")); err != nil {
			return err
		}
	}
	return nil
}

func printRebalancePlan(w io.Writer, plan rebalance.Plan) {
	fmt.Fprintln(w, "HOST\tPRIMARIES\tPLANNED")
	for _, h := range plan.Hosts {
		fmt.Fprintf(w, "%s\t%d\t%d\n", h.Name, h.Before, h.After)
	}
	fmt.Fprintln(w)
	for _, m := range plan.Moves {
		fmt.Fprintf(w, "%s: switch over from %s to %s\n", m.Cluster, m.From, m.To)
	}
	for _, s := range plan.Skipped {
		fmt.Fprintf(w, "%s: left alone: %s\n", s.Cluster, s.Reason)
	}
	if len(plan.Moves) == 0 {
		fmt.Fprintln(w, "no switchover would spread the primaries more evenly")
	}
}
