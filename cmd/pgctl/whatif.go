package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
)

func whatifCommand() *command {
	return clientCommand(&command{
		Name: "whatif", Usage: "predict what the loss of a host or a data center would do",
		Description: withExamples(
			"Runs the failover decisions and placement on the current state, and changes nothing. Without a\n"+
				"flag, it prints a line for each host and each data center.",
			"pgctl whatif",
			"pgctl whatif --host db-2",
			"pgctl whatif --dc fra -o json"),
		Flags: []cli.Flag{
			repeatable(hostFlag("show the loss of `HOST` cluster by cluster")),
			repeatable(dcFlag("show the loss of data center `DC` cluster by cluster")),
		},
		Prints: []any{api.WhatIf{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		host := s.StringSlice("host")
		dc := s.StringSlice("dc")
		if len(host)+len(dc) > 1 {
			return usageError("give only one --host or --dc")
		}

		out, err := s.api.WhatIf(ctx, strings.Join(host, ""), strings.Join(dc, ""))
		if err != nil {
			return err
		}

		if out.Partial != "" {
			s.progressf("partial view: %s", out.Partial)
		}
		if len(out.Losses) != 1 || len(host)+len(dc) == 0 {
			return s.print(out, func(w io.Writer) { printLosses(w, out.Losses) })
		}
		return s.print(out, func(w io.Writer) { printLoss(w, out.Losses[0]) })
	})
}

func printLosses(w io.Writer, losses []api.Loss) {
	fmt.Fprintln(w, "LOSS OF\tRAFT QUORUM\tFAIL OVER\tAT RISK\tSTOP\tMAY LOSE COMMITS\tNO ROOM TO REBUILD")
	for _, l := range losses {
		list := func(match func(api.ClusterLoss) bool) string {
			const shown = 3
			names := l.Names(match)
			if len(names) > shown {
				return fmt.Sprintf("%d clusters", len(names))
			}
			return orDash(strings.Join(names, ","))
		}
		rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", l, formatQuorum(l),
			list(func(c api.ClusterLoss) bool { return c.Outcome == api.LossFailsOver }),
			list(func(c api.ClusterLoss) bool { return c.Risk != "" }),
			list(func(c api.ClusterLoss) bool { return c.Outcome == api.LossStops }),
			list(func(c api.ClusterLoss) bool { return c.MayLoseCommits }),
			list(func(c api.ClusterLoss) bool { return c.NoRoom != "" }))
	}
}

func formatQuorum(l api.Loss) string {
	verdict := "kept"
	if !l.RaftQuorum {
		verdict = "LOST"
	}
	return fmt.Sprintf("%s (%d of %d)", verdict, l.VotersLeft, l.Voters)
}

func printLoss(w io.Writer, l api.Loss) {
	fmt.Fprintf(w, "Raft quorum without %s: %s\n\n", l, formatQuorum(l))
	if len(l.Clusters) == 0 {
		fmt.Fprintln(w, "no cluster would be affected")
		return
	}

	fmt.Fprintln(w, "CLUSTER\tCOMMITS\tROOM ON\tOUTCOME")
	for _, c := range l.Clusters {
		commits := "safe"
		if c.MayLoseCommits {
			commits = "MAY BE LOST"
		}

		outcome := string(c.Outcome)
		if c.NewPrimary != nil {
			outcome = "fails over to " + c.NewPrimary.String()
		} else if c.Reason != "" {
			outcome = "STOPS: " + c.Reason
		}
		for _, other := range c.Alternatives {
			outcome += ", or to " + other.String()
		}
		if c.Risk != "" {
			outcome += "; AT RISK: " + c.Risk
		}

		rowf(w, "%s\t%s\t%s\t%s\n", c.Name, commits, orDash(strings.Join(c.RoomOn, ",")), outcome)
	}

	separator := "\n"
	for _, c := range l.Clusters {
		if c.NoRoom != "" {
			fmt.Fprintf(w, "%s%s: %s\n", separator, c.Name, c.NoRoom)
			separator = ""
		}
	}
}
