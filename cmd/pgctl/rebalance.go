package main

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model"
)

func rebalanceCommand() *cli.Command {
	return clientCommand(&cli.Command{
		Name: "rebalance", Usage: "spread primaries evenly over the hosts with switchovers",
		Description: withExamples(
			"Prints a plan and, after confirmation, switches one cluster over at a time. It waits until each\n"+
				"accepts connections again and stops at the first failure. Clusters that are not healthy, or\n"+
				"outside their maintenance window, are left alone.",
			"pgctl rebalance --dry-run",
			"pgctl rebalance --yes"),
		Flags: []cli.Flag{
			dryRunFlag(),
			nowFlag(),
			yesFlag(),
			&cli.DurationFlag{Name: "timeout", Value: defaultWaitTimeout, Usage: "maximum `DURATION` of each switchover"},
		},
	}, rebalancePrimaries)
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
		if err := s.movePrimary(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// movePrimary carries out one switchover of a plan, provided that the cluster is still as planned.
func (s *session) movePrimary(ctx context.Context, m rebalance.Move) error {
	before, err := s.api.Status(ctx, m.Cluster, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	if !before.Settled() || before.Primary != m.From.Instance {
		return model.Errorf(model.CodeConflict, "%s has changed since the plan was made: %s", m.Cluster, before.Summary).
			WithHint("run pgctl rebalance again")
	}
	if wait := before.Maintenance.WindowWait(); wait != nil && !s.Bool("now") {
		s.progressf("%s: left alone: it %s", m.Cluster, wait.Message)
		return nil
	}

	s.startSwitchoverNotice(m.Cluster, m.To.Instance)
	defer s.slowNotice.Stop()
	out, err := s.api.Switchover(ctx, m.Cluster, api.PromotionRequest{To: m.To.Instance, Now: s.Bool("now")})
	if err != nil {
		return err
	}
	return s.await(ctx, out.Operation)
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
