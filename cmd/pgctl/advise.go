package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/untrusted"
)

func adviseCommand() *command {
	return selectingCommand(&command{
		Name: "advise", ArgsUsage: "[CLUSTER]", Usage: "find problems with indexes, vacuum, sequences and disk space",
		Description: withExamples(
			"Prints each problem with its evidence and the SQL or manifest change that solves it, and what could\n"+
				"not be checked. It changes nothing. Without a name, it examines all clusters that are not stopped.",
			"pgctl cluster advise shop", "pgctl cluster advise -o json"),
		Prints: []any{api.ClusterAdvice{}, api.AllAdvice{}},
	}, func(ctx context.Context, s *session, args []string) error {
		if len(args) == 1 {
			out, err := s.api.Advice(ctx, args[0])
			if err != nil {
				return err
			}
			return s.print(out, func(w io.Writer) { printAdvice(w, out) })
		}

		all, err := s.api.AllAdvice(ctx)
		if err != nil {
			return err
		}
		return s.print(all, func(w io.Writer) {
			if len(all) == 0 {
				fmt.Fprintln(w, "no cluster is running")
			}
			for _, out := range all {
				printAdvice(w, out)
			}
		})
	})
}

func printAdvice(w io.Writer, out api.ClusterAdvice) {
	if len(out.Advice) == 0 {
		fmt.Fprintf(w, "%s: no advice\n", out.Cluster)
	}

	for _, a := range out.Advice {
		place := out.Cluster
		if a.Database != "" {
			place += ", database " + a.Database
		}

		fmt.Fprintln(w, untrusted.Line(place+": "+a.Summary))
		for _, fact := range a.Evidence {
			fmt.Fprintln(w, "  -", untrusted.Line(fact))
		}
		fmt.Fprintln(w, " ", untrusted.Line(a.Action))
		for line := range strings.Lines(strings.TrimSpace(a.SQL + "\n" + a.Manifest)) {
			fmt.Fprintln(w, "     ", strings.TrimSuffix(line, "\n"))
		}
		fmt.Fprintln(w)
	}

	for _, u := range out.Unchecked {
		fmt.Fprintln(w, untrusted.Line(out.Cluster+": not checked: "+u.Subject+": "+u.Reason))
	}
}
