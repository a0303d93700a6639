package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func leftoversCommand() *command {
	return clientCommand(&command{
		Name: "leftovers", ArgsUsage: "[NAME]", Usage: "list or delete the WAL and data that pgctl has set aside",
		Description: withExamples(
			"pgctl keeps what a failover, reinit, move, restore or upgrade has made obsolete. Dismissing a leftover\n"+
				"deletes it for good, and ends its note in pgctl status. Without NAME, an admin sees those of no cluster.",
			"pgctl leftovers shop", "pgctl leftovers shop --dismiss 41c09e7d2ab"),
		Flags: append(confirmFlags(), dryRunFlag(),
			&cli.StringFlag{Name: "dismiss", Usage: "delete the leftover with this `ID`"}),
	}, func(ctx context.Context, s *session, _ []string) error {
		cluster := s.Args().First()
		out, err := s.api.Leftovers(ctx, cluster)
		if err != nil {
			return err
		}
		if s.IsSet("dismiss") {
			return s.dismissLeftover(ctx, cluster, s.String("dismiss"), out.Leftovers)
		}
		return s.print(out, func(w io.Writer) { printLeftovers(w, out) })
	})
}

func printLeftovers(w io.Writer, out api.Leftovers) {
	if len(out.Leftovers) == 0 {
		fmt.Fprintln(w, "no leftovers were found")
	}
	for _, l := range out.Leftovers {
		printLeftover(w, l)
	}
	if len(out.SilentHosts) > 0 {
		fmt.Fprintf(w, "no answer from %s, which may have more\n", strings.Join(out.SilentHosts, ", "))
	}
}

func printLeftover(w io.Writer, l api.Leftover) {
	fmt.Fprintf(w, "%s  %s: %s\n", l.ID, l.Kind, l.Description)
	for _, d := range l.Directories {
		size := "-"
		if d.Bytes > 0 {
			size = model.FormatBytes(d.Bytes)
		}
		fmt.Fprintf(w, "  %s\t%s\t%s\n", d.Host, size, cmp.Or(d.Path, "(no answer)"))
	}
	if l.Refusal != "" {
		fmt.Fprintf(w, "  must stay: %s\n", l.Refusal)
	}
}

func (s *session) dismissLeftover(ctx context.Context, cluster, id string, all []api.Leftover) error {
	at := slices.IndexFunc(all, func(l api.Leftover) bool { return l.ID == id })
	if at < 0 {
		return model.Errorf(model.CodeNotFound, "no reachable host has a leftover %q", id).
			WithHint("run the command without --dismiss for the IDs")
	}
	l := all[at]
	if l.Refusal != "" {
		return model.Errorf(model.CodeRefused, "cannot delete %s: %s", l.Description, l.Refusal)
	}

	if s.format == "table" || s.Bool("dry-run") {
		err := s.print(l, func(w io.Writer) {
			printLeftover(w, l)
			fmt.Fprintf(w, "  once it is deleted, %s\n", l.Effect)
		})
		if err != nil || s.Bool("dry-run") {
			return err
		}
	}
	if err := s.confirmDismissal(cluster); err != nil {
		return err
	}
	return s.printChanged(s.api.DismissLeftover(ctx, cluster, id))
}

func (s *session) confirmDismissal(cluster string) error {
	const effect = "delete the leftover for good"
	if cluster == "" {
		return s.confirm(effect)
	}
	return s.confirmByName(cluster, effect)
}
