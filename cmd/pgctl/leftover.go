package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func leftoverGroup() *command {
	return group("leftover", "list or delete the WAL and data that pgctl has set aside",
		listLeftoversCommand(), deleteLeftoverCommand())
}

func listLeftoversCommand() *command {
	return clientCommand(&command{
		Name: "list", ArgsUsage: "[CLUSTER]", Usage: "list the WAL and data that pgctl has set aside",
		Description: withExamples(
			"What a failover, reinit, move, restore or upgrade has made obsolete is kept until you delete it.\n"+
				"Without CLUSTER, an admin sees the leftovers that belong to no cluster.",
			"pgctl cluster leftover list shop"),
		Prints: []any{api.Leftovers{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		out, err := s.api.Leftovers(ctx, s.Args().First())
		if err != nil {
			return err
		}
		if s.NArg() == 0 {
			s.progressf("this lists only leftovers of no cluster; for the others, run pgctl cluster leftover list CLUSTER")
		}
		return s.print(out, func(w io.Writer) { printLeftovers(w, out) })
	})
}

func deleteLeftoverCommand() *command {
	return clientCommand(&command{
		Name: "delete", ArgsUsage: "[CLUSTER] LEFTOVER", Usage: "delete a leftover for good",
		Description: withExamples(
			"Also ends the leftover's note in pgctl status. In scripts, use --confirm CLUSTER, or --yes for a\n"+
				"leftover that belongs to no cluster.",
			"pgctl cluster leftover delete shop 41c09e7d2ab"),
		Effect: destroys,
		Prints: []any{api.Leftover{}, api.ChangeResult{}},
	}, deleteLeftover)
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
		rowf(w, "  %s\t%s\t%s\n", d.Host, size, cmp.Or(d.Path, "(no answer)"))
	}
	if l.Refusal != "" {
		fmt.Fprintf(w, "  must stay: %s\n", l.Refusal)
	}
}

func deleteLeftover(ctx context.Context, s *session, args []string) error {
	id := args[len(args)-1]
	cluster := ""
	if len(args) == 2 {
		cluster = args[0]
	}

	all, err := s.api.Leftovers(ctx, cluster)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(all.Leftovers, func(l api.Leftover) bool { return l.ID == id })
	if at < 0 {
		return s.printChanged(absentLeftover(all, cluster, id))
	}
	l := all.Leftovers[at]
	if l.Refusal != "" {
		return model.Errorf(model.CodeRefused, "cannot delete %s: %s", l.Description, l.Refusal)
	}

	err = s.print(l, func(w io.Writer) {
		printLeftover(w, l)
		fmt.Fprintf(w, "  once it is deleted, %s\n", l.Effect)
	})
	if err != nil {
		return err
	}
	if s.Bool("dry-run") {
		s.noteChange(true)
		return nil
	}

	if err := s.confirmDismissal(cluster); err != nil {
		return err
	}
	return s.printChanged(s.api.DismissLeftover(ctx, cluster, id))
}

// absentLeftover returns the result of deleting a leftover that is not among all.
func absentLeftover(all api.Leftovers, cluster, id string) (api.ChangeResult, error) {
	if len(all.SilentHosts) > 0 {
		return api.ChangeResult{}, model.Errorf(model.CodeUnavailable, "no reachable host has a leftover %q", id).
			WithHint("there is no answer from %s", strings.Join(all.SilentHosts, ", "))
	}

	message := fmt.Sprintf("cluster %s has no leftover %q", cluster, id)
	if cluster == "" {
		message = fmt.Sprintf("there is no leftover %q outside the clusters; if it belongs to one, name that first", id)
	}

	var ids []string
	for _, l := range all.Leftovers {
		ids = append(ids, l.ID)
	}
	if near := model.Nearest(id, ids); near != "" {
		message += "; did you mean " + near + "?"
	}
	return api.ChangeResult{Meta: all.Meta, Message: message}, nil
}

func (s *session) confirmDismissal(cluster string) error {
	const effect = "delete the leftover for good"
	if cluster == "" {
		return s.confirm(effect)
	}
	return s.confirmByName(cluster, effect)
}
