package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/voters"
)

func hostsCommand() *cli.Command {
	return &cli.Command{Name: "hosts", Usage: "list hosts", Flags: clientFlags(), Action: action("", listHosts)}
}

func listHosts(ctx context.Context, s *session, _ []string) error {
	out, err := s.api.Hosts(ctx, client.Read{})
	if err != nil {
		return err
	}
	return s.print(out.Hosts, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tDATA CENTER\tADDRESS\tSERVER\tVERSION\tPOSTGRESQL\tLAST SEEN\tINSTANCES")
		for _, h := range out.Hosts {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
				h.Name, dash(h.DataCenter), h.Address, yes(h.Server), dash(h.Version),
				dash(postgresOf(h)), heard(h.HeardMs), dash(strings.Join(h.Instances, ",")))
		}
	})
}

func showHost(ctx context.Context, s *session, args []string) error {
	out, err := s.api.Hosts(ctx, client.Read{})
	if err != nil {
		return err
	}
	var names []string
	for _, h := range out.Hosts {
		if names = append(names, h.Name); h.Name != args[0] {
			continue
		}
		return s.print(h, func(w io.Writer) {
			var labels []string
			for _, key := range slices.Sorted(maps.Keys(h.Labels)) {
				labels = append(labels, key+"="+h.Labels[key])
			}
			for _, line := range [][2]string{
				{"name", h.Name},
				{"data center", h.DataCenter},
				{"labels", strings.Join(labels, " ")},
				{"address", h.Address},
				{"api", h.API},
				{"server", yes(h.Server)},
				{"server policy", cmp.Or(h.MayServe, string(voters.Auto))},
				{"drained", yes(h.Drained)},
				{"pgctl", h.Version},
				{"postgresql", postgresOf(h)},
				{"pools", strings.Join(h.Pools, " ")},
				{"last seen", heard(h.HeardMs)},
				{"instances", strings.Join(h.Instances, " ")},
			} {
				fmt.Fprintf(w, "%s\t%s\n", line[0], dash(line[1]))
			}
		})
	}
	missing := model.Errorf(model.CodeNotFound, "host %s not found", args[0])
	if near := model.Nearest(args[0], names); near != "" {
		_ = missing.WithHint("did you mean %s?", near)
	}
	return missing
}

func postgresOf(h api.HostDetail) string {
	var versions []string
	for _, p := range h.Postgres {
		versions = append(versions, p.Version)
	}
	return strings.Join(versions, ",")
}

func yes(is bool) string {
	if is {
		return "yes"
	}
	return "-"
}

// formatLastSeen formats a heartbeat age in milliseconds; nil means unknown.
func heard(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return ago(*ms)
}

func snapshotCommand() *cli.Command {
	return &cli.Command{
		Name: "snapshot", Usage: "save or restore a snapshot of the Raft store",
		Subcommands: []*cli.Command{
			{
				Name: "save", ArgsUsage: "FILE", Usage: "write a snapshot, including encrypted secrets, to a file",
				Flags: clientFlags(), Action: action("FILE", saveSnapshot),
			},
			{
				Name: "restore", ArgsUsage: "FILE", Usage: "replace the state of the whole installation with a snapshot",
				Description: "The snapshot may be older than the databases, so the leadership of every cluster is\n" +
					"unknown until its running primary confirms it or you choose a primary with\n" +
					"pgctl failover NAME --to INSTANCE.",
				Flags:  append([]cli.Flag{yesFlag()}, clientFlags()...),
				Action: action("FILE", restoreSnapshot),
			},
		},
	}
}

func saveSnapshot(ctx context.Context, s *session, args []string) error {
	size, err := durable.WriteFunc(args[0], func(w io.Writer) (int64, error) { return s.api.SaveSnapshot(ctx, w) })
	if err != nil {
		return err
	}
	s.say("%s: %s", args[0], model.FormatBytes(size))
	return nil
}

func restoreSnapshot(ctx context.Context, s *session, args []string) error {
	file, err := os.Open(args[0])
	if err != nil {
		return usageError("cannot read the snapshot: %v", err)
	}
	defer file.Close()
	if !s.Bool("yes") {
		if !terminal() {
			return model.Errorf(model.CodeRefused, "a restore replaces the state of every cluster").
				WithHint("nothing was restored; use --yes to confirm")
		}
		if s.ask("The state of every cluster will be replaced. Type restore: ") != "restore" {
			return model.Errorf(model.CodeRefused, "nothing was restored")
		}
	}
	out, err := s.api.RestoreSnapshot(ctx, file)
	return s.changed(out, err)
}
