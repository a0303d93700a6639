package main

import (
	"cmp"
	"context"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor/top"
)

func topCommand() *command {
	return clientCommand(&command{
		Name: "top", ArgsUsage: "CLUSTER|INSTANCE", Usage: "show what every PostgreSQL process is doing, now or earlier",
		Description: withExamples("Displays an instance, or the primary of a cluster, and refreshes every second. "+
			"Blocked processes appear under their blocker. The last lines list the keys. With --since, it prints "+
			"what has kept the cluster busy in a range of the last 30 days.",
			"pgctl top shop",
			"pgctl top shop --at 90s",
			"pgctl top shop-1 --once --all --sort write",
			"pgctl top shop --at 14:05:30 -o json",
			"pgctl top shop --since 7d --by query",
			"pgctl top shop --since 2h --by query --compare 1w"),
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "once", Usage: "print one sample and exit; the default without a terminal"},
			atFlag("show the past at `TIME`: 90s for that long ago, 14:05:30, or RFC 3339"),
			allFlag("include idle sessions and sleeping background processes, or all rows"),
			sortFlag("age", top.Orders()),
			sinceFlag(""),
			&cli.StringFlag{Name: "until", Usage: "end the range of --since at `TIME` instead of now"},
			&cli.StringFlag{Name: "by", Usage: "break the load down by " + oneOf(pgview.Dimensions[:]...)},
			&cli.StringFlag{Name: "compare", Usage: "order by the change against the range that is `DURATION` earlier"},
			&cli.StringFlag{
				Name: "instance-role", Usage: "print the load of the instances that are " + oneOf(api.RolePrimary, api.RoleStandby),
			},
		},
		Prints: []any{pgview.Sample{}, pgview.Load{}},
	}, showTop)
}

func showTop(ctx context.Context, s *session, args []string) error {
	if slices.ContainsFunc([]string{"since", "until", "by", "compare", "instance-role"}, s.IsSet) {
		return showLoad(ctx, s, strings.TrimPrefix(args[0], client.ClusterPrefix))
	}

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
	return s.print(sample, func(w io.Writer) { top.Report(w, sample, target.Poolers(ctx, s.api), view) })
}

func showLoad(ctx context.Context, s *session, cluster string) error {
	if s.IsSet("at") || s.IsSet("sort") {
		return usageError("--at and --sort apply to one sample, not to the load of a range")
	}
	from, err := s.pastTime("since")
	if err != nil {
		return err
	}
	to, err := s.pastTime("until")
	if err != nil {
		return err
	}

	out, err := s.api.Load(ctx, cluster, url.Values{
		"from":    {from},
		"to":      {to},
		"by":      {cmp.Or(s.String("by"), "query")},
		"compare": {s.String("compare")},
		"role":    {s.String("instance-role")},
	})
	if err != nil {
		e := model.AsError(err)
		switch e.Field {
		case "from":
			e.Field = "--since"
		case "to":
			e.Field = "--until"
		case "role":
			e.Field = "--instance-role"
		}
		return e
	}

	rows := 15
	if s.Bool("all") {
		rows = len(out.Rows) + len(out.Marks)
	}
	return s.print(out, func(w io.Writer) { top.LoadReport(w, out, rows) })
}
