package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

func serversCommand() *command {
	return clientCommand(&command{
		Name: "servers", Usage: "list the Raft servers and pending membership changes",
	}, showAction((*client.Client).Servers, (*session).showServers))
}

func (s *session) showServers(out api.Servers) error {
	err := s.print(out, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tDATA CENTER\tADDRESS\tROLE\tINDEX\tROUND TRIP\tLAST SEEN")
		for _, v := range out.Servers {
			index := "-"
			if v.Index > 0 {
				index = fmt.Sprint(v.Index)
			}
			trip := "-"
			if v.RoundTripUs > 0 {
				trip = (time.Duration(v.RoundTripUs) * time.Microsecond).Round(10 * time.Microsecond).String()
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
				v.Name, orDash(v.DataCenter), v.Address, v.Role, index, trip, formatLastSeen(v.LastContactMs))
		}
	})

	timeout := ""
	if out.DetectionTimeoutMs > 0 {
		timeout = fmt.Sprintf("Raft election timeout: %s", time.Duration(out.DetectionTimeoutMs)*time.Millisecond)
	}
	notes := []string{timeout, out.Change, out.Advice}
	for _, v := range out.Servers {
		if fault := v.DiskFault; fault.State != "" {
			notes = append(notes, fault.Describe(v.Name)+": "+fault.Reason()+"\nfix: "+fault.Fix(v.Name))
		}
	}
	for _, more := range notes {
		if more != "" && s.format == "table" {
			fmt.Fprintf(s.App.Writer, "\n%s\n", more)
		}
	}
	return err
}

func raftCommand() *command {
	return &command{
		Name: "raft", Usage: "recover from a permanent loss of Raft quorum",
		Subcommands: []*command{
			clientCommand(&command{
				Name: "recover", ArgsUsage: "SERVER", Usage: "start a new Raft group from one surviving server",
				Description: withExamples(
					"SERVER starts a new group from its own state, and reachable hosts are added as servers.\n"+
						"Changes known only to the lost servers are discarded, so the leadership of every cluster is\n"+
						"unknown until its running primary confirms it or you run pgctl failover NAME --to INSTANCE.\n"+
						"PostgreSQL data is not modified.\n\n"+
						"Make sure that the other servers are powered off: they must not continue as the old group.",
					"pgctl raft recover db-1 --yes --lost db-2 --lost db-3"),
				Flags: []cli.Flag{
					&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not prompt for confirmation; requires --lost"},
					&cli.StringSliceFlag{Name: "lost", Usage: "permanently lost `SERVER`; repeat for every other server"},
				},
			}, recoverServers),
		},
	}
}

func recoverServers(ctx context.Context, s *session, args []string) error {
	survivor, err := s.clientForHost(ctx, args[0])
	if err != nil {
		return err
	}
	defer survivor.Close()

	lost := s.StringSlice("lost")
	if !s.Bool("yes") {
		if !isTerminal() {
			return model.Errorf(model.CodeRefused, "recovery removes all servers except %s", args[0]).
				WithHint("nothing was done; use --yes and --lost NAME for each lost server")
		}

		known, err := survivor.Servers(ctx)
		if err != nil {
			return err
		}
		if err := s.showServers(known); err != nil {
			return err
		}

		var others []string
		for _, v := range known.Servers {
			if v.Name != args[0] {
				others = append(others, v.Name)
			}
		}
		answer := s.ask(fmt.Sprintf(
			"\nState known only to the other servers will be lost. Type their names to remove them (%s): ",
			strings.Join(others, " ")))
		lost = strings.Fields(answer)
	}

	return s.printChanged(survivor.Recover(ctx, args[0], lost))
}

// clientForHost returns a client for the daemon on the named host. If the host cannot be looked up, the
// client uses the configured addresses.
func (s *session) clientForHost(ctx context.Context, name string) (*client.Client, error) {
	cfg, err := clientConfig(s.Context)
	if err != nil {
		return nil, err
	}
	if known, err := s.api.Hosts(ctx, client.ReadOptions{}); err == nil {
		if i := slices.IndexFunc(known.Hosts, func(h api.HostDetail) bool { return h.Name == name }); i >= 0 {
			cfg.Addresses = []string{known.Hosts[i].API}
		}
	}
	return client.New(cfg)
}
