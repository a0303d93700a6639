package main

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/rebalance"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/model/settings"
)

func rebalanceCommand() *command {
	return selectingCommand(&command{
		Name: "rebalance", Usage: "spread primaries evenly over the hosts, or move them out of a data center",
		Description: withExamples(
			"Prints a plan and, after confirmation, switches one cluster over at a time. It waits until each\n"+
				"accepts connections again and stops at the first failure. Clusters that are not healthy, or\n"+
				"outside their maintenance window, or whose unlogged tables have rows, are left alone. A primary\n"+
				"returns to the primaryDataCenter of its manifest. --timeout applies to each switchover.\n\n"+
				"With --evacuate, all primaries leave a data center and avoid it until --end-evacuation. Both need an\n"+
				"admin. An evacuation empties unlogged tables, continues if a switchover is refused, and fails in\n"+
				"the end if a primary is left.",
			"pgctl host rebalance --dry-run",
			"pgctl host rebalance --yes",
			"pgctl host rebalance --evacuate fra1 --now",
			"pgctl host rebalance --end-evacuation --now"),
		Effect: disrupts,
		Prints: []any{rebalance.Plan{}},
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "evacuate", Usage: "move all primaries out of data center `DC`"},
			&cli.BoolFlag{Name: "end-evacuation", Usage: "move primaries back to the evacuated data center"},
			nowFlag(),
			timeoutFlag(defaultWaitTimeout),
		},
	}, rebalancePrimaries)
}

func rebalancePrimaries(ctx context.Context, s *session, _ []string) error {
	options := rebalance.Options{
		Now: s.Bool("now"), Evacuate: s.String("evacuate"), EndEvacuation: s.Bool("end-evacuation"),
	}
	plan, err := s.api.PlanRebalance(ctx, options, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}

	if err := s.print(plan, func(w io.Writer) { printRebalancePlan(w, plan) }); err != nil {
		return err
	}
	if len(plan.Moves) > 0 && !s.Bool("dry-run") {
		if err := s.confirm("disrupt connected applications with each switchover"); err != nil {
			return err
		}
	}

	if options.Evacuate != "" || options.EndEvacuation {
		if err := s.setEvacuated(ctx, options.Evacuate); err != nil {
			return err
		}
	}
	if s.Bool("dry-run") {
		s.noteChange(len(plan.Moves) > 0)
		return nil
	}

	return s.waiter().Rebalance(ctx, plan, options, s.movePrimary)
}

// setEvacuated stores the data center that primaries avoid; "" is none.
func (s *session) setEvacuated(ctx context.Context, center string) error {
	value := settings.Unset
	if center != "" {
		value = strconv.Quote(center)
	}
	out, err := s.api.PutSetting(s.orDryRun(ctx), placement.EvacuatedDataCenter.Name, []byte(value), nil)
	s.noteChange(out.Changed)
	return err
}

// movePrimary carries out one switchover of a plan.
func (s *session) movePrimary(ctx context.Context, m rebalance.Move) error {
	s.startSwitchoverNotice(m.Cluster, m.To.Instance)
	defer s.slowNotice.Stop()
	out, err := s.api.Switchover(ctx, m.Cluster, api.PromotionRequest{
		To: m.To.Instance, Now: s.Bool("now"), KeepUnlogged: m.KeepUnlogged,
	})
	if err != nil || !out.Changed {
		return err
	}

	s.noteChange(true)
	return s.await(ctx, out.Operation)
}

func printRebalancePlan(w io.Writer, plan rebalance.Plan) {
	fmt.Fprintln(w, "HOST\tPRIMARIES\tPLANNED")
	for _, h := range plan.Hosts {
		rowf(w, "%s\t%d\t%d\n", h.Name, h.Before, h.After)
	}

	fmt.Fprintln(w)
	if plan.Evacuated != "" {
		fmt.Fprintln(w, "primaries avoid data center", plan.Evacuated)
	}
	for _, m := range plan.Moves {
		line := fmt.Sprintf("%s: switch over from %s to %s", m.Cluster, m.From, m.To)
		if m.Purpose != "" {
			line += ", " + m.Purpose
		}
		if m.Unlogged.AtRisk() {
			line += "; " + m.Unlogged.Warning()
		}
		fmt.Fprintln(w, line)
	}
	for _, s := range plan.Skipped {
		fmt.Fprintf(w, "%s: left alone: %s\n", s.Cluster, s.Reason)
	}
	if len(plan.Moves) == 0 {
		fmt.Fprintln(w, "no switchover would spread the primaries more evenly")
	}
}
