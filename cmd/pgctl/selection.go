package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
)

// selectorFlags returns the options of a command that can act on many clusters. Read them with session.selector.
func selectorFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{
			Name: "selector", Aliases: []string{"l"}, KeepSpace: true, // a blank one must not pass for none
			Usage: "only the clusters whose labels, name, team, class, version and health match `SELECTOR`, " +
				"as in env=prod,version<17",
		},
		teamFlag("only the clusters of `TEAM`"),
	}
}

// selector returns what selectorFlags select, or "" for all clusters.
func (s *session) selector() string {
	requirements := slices.Clone(s.StringSlice("selector"))
	if s.IsSet("team") {
		requirements = append(requirements, "team="+s.String("team"))
	}
	return strings.Join(requirements, ",")
}

// selectingCommand is clientCommand for a command that reads one cluster if it has an argument, and otherwise the lists
// of client.Selecting.
func selectingCommand(c *command, do action) *command {
	c.Flags = slices.Concat(c.Flags, selectorFlags())
	return clientCommand(c, func(ctx context.Context, s *session, args []string) error {
		switch {
		case s.selector() == "":
			return do(ctx, s, args)
		case len(args) > 0:
			return usageError("give either CLUSTER, or --selector and --team")
		}
		return do(client.Selecting(ctx, s.selector()), s, args)
	})
}

// question is a table that each cluster can fill.
type question[T any] struct {
	ask    func(ctx context.Context, cluster string) (T, error)
	header string
	// rows prints one row for each line, without the header.
	rows    func(io.Writer, T)
	cluster func(T) string
	// footer follows the table of a single cluster.
	footer func(io.Writer, T)
}

// put asks the cluster in args or, without one, all that are selected. Their rows then begin with the cluster.
func (q question[T]) put(ctx context.Context, s *session, args []string) error {
	if len(args) == 1 {
		out, err := q.ask(ctx, args[0])
		if err != nil {
			return err
		}
		return s.print(out, func(w io.Writer) {
			fmt.Fprintln(w, q.header)
			q.rows(w, out)
			q.footer(w, out)
		})
	}

	all, err := askAll(ctx, s, q.ask)
	if err != nil {
		return err
	}
	return s.print(all, func(w io.Writer) { q.printAll(w, all) })
}

// askAll is client.AskAll with its progress.
func askAll[T any](
	ctx context.Context, s *session, ask func(ctx context.Context, cluster string) (T, error),
) (api.Answers[T], error) {
	s.slowNotice.Stop()
	s.slowNotice = startNotice(s.App.ErrWriter, "asking the clusters ...")
	defer s.slowNotice.Stop()

	all, err := client.AskAll(ctx, s.api, ask)
	if err == nil && len(all.Stopped) > 0 {
		s.progressf("not asked, because they are stopped: %s", listCell(all.Stopped))
	}
	return all, err
}

func (q question[T]) printAll(w io.Writer, all api.Answers[T]) {
	fmt.Fprintln(w, "CLUSTER\t"+q.header)
	for _, out := range all.Answers {
		var rows strings.Builder
		q.rows(&rows, out)
		for row := range strings.Lines(rows.String()) {
			fmt.Fprint(w, q.cluster(out), "\t", row)
		}
	}
}
