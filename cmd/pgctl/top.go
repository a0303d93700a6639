package main

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/pgctl/pgctl/monitor/top"
)

func topCommand() *cli.Command {
	return &cli.Command{
		Name: "top", ArgsUsage: "CLUSTER|INSTANCE", Usage: "show what every PostgreSQL process is doing, now or earlier",
		Description: withExamples("Displays an instance, or the primary of a cluster, and refreshes every second. "+
			"Blocked processes appear under their blocker. The last lines list the keys.",
			"pgctl top shop",
			"pgctl top shop --at 90s",
			"pgctl top shop-1 --once --all --sort write",
			"pgctl top shop --at 14:05:30 -o json"),
		Flags: append(clientFlags(),
			&cli.BoolFlag{Name: "once", Usage: "print one sample and exit; the default without a terminal"},
			&cli.StringFlag{Name: "at", Usage: "show the past at `TIME`: 90s for that long ago, 14:05:30, or RFC 3339"},
			&cli.BoolFlag{Name: "all", Usage: "include idle sessions and sleeping background processes"},
			&cli.StringFlag{Name: "sort", Value: "age", Usage: "sort by `COLUMN`: " + strings.Join(top.Orders(), ", ")},
		),
		BashComplete: completeClusters,
		Action:       clientAction(showTop),
	}
}

func showTop(ctx context.Context, s *session, args []string) error {
	view := top.View{Sort: s.String("sort"), All: s.Bool("all")}
	if !slices.Contains(top.Orders(), view.Sort) {
		return usageError("cannot sort by %q", view.Sort).At("sort").WithHint("use %s", strings.Join(top.Orders(), ", "))
	}
	target, err := top.Resolve(ctx, s.api, args[0], s.String("at"))
	if err != nil {
		return err
	}
	if !s.Bool("once") && s.format == "table" && isTerminal() && term.IsTerminal(int(os.Stdout.Fd())) {
		s.slowNotice.Stop()
		return top.Run(ctx, s.api, target, view)
	}
	sample, err := s.api.Sample(ctx, target.Instance, target.At)
	if err != nil {
		return err
	}
	return s.print(sample, func(w io.Writer) { top.Report(w, sample, view) })
}
