package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
)

func serversCommand() *cli.Command {
	return &cli.Command{
		Name: "servers", Usage: "list the daemons that hold the replicated state, and what changes about them", Flags: clientFlags(),
		Action: action("", func(ctx context.Context, s *session, _ []string) error {
			out, err := s.api.Servers(ctx)
			if err != nil {
				return err
			}
			return s.showServers(out)
		}),
	}
}

func (s *session) showServers(out api.Servers) error {
	err := s.print(out, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tDATA CENTER\tADDRESS\tROLE\tINDEX\tROUND TRIP\tHEARD")
		for _, v := range out.Servers {
			index := "-"
			if v.Index > 0 {
				index = fmt.Sprint(v.Index)
			}
			trip := "-"
			if v.RoundTripUs > 0 {
				trip = (time.Duration(v.RoundTripUs) * time.Microsecond).Round(10 * time.Microsecond).String()
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", v.Name, dash(v.DataCenter), v.Address, v.Role, index, trip, heard(v.HeardMs))
		}
	})
	patience := ""
	if out.DetectionTimeoutMs > 0 {
		patience = fmt.Sprintf("after %s without the leader they elect another one", time.Duration(out.DetectionTimeoutMs)*time.Millisecond)
	}
	for _, more := range []string{patience, out.Change, out.Advice} {
		if more != "" && s.format == "table" {
			fmt.Fprintf(s.App.Writer, "\n%s\n", more)
		}
	}
	return err
}

func raftCommand() *cli.Command {
	return &cli.Command{
		Name: "raft", Usage: "put right what the servers cannot",
		Subcommands: []*cli.Command{{
			Name: "recover", ArgsUsage: "SERVER", Usage: "go on with one server, when the majority is gone for good",
			Description: "SERVER begins a new group with the state that it has; other hosts become servers when they are heard. What the\n" +
				"lost servers alone knew of the state is lost: the leadership of every cluster is unknown until its running leader\n" +
				"confirms it, or an operator names one (pgctl failover NAME --to INSTANCE). No data of PostgreSQL is touched.\n" +
				"Make sure that the others are off: they must not go on as the old group meanwhile.",
			Flags: slices.Concat([]cli.Flag{
				&cli.BoolFlag{Name: "yes", Usage: "do not ask; --lost says who is given up"},
				&cli.StringSliceFlag{Name: "lost", Usage: "`SERVER` that is given up for good; all others must be named"},
			}, clientFlags()),
			Action: action("SERVER", recoverServers),
		}},
	}
}

// recoverServers shows who would be given up, asks, and has the survivor go on alone.
func recoverServers(ctx context.Context, s *session, args []string) error {
	survivor, err := s.at(ctx, args[0])
	if err != nil {
		return err
	}
	defer survivor.Close()
	lost := s.StringSlice("lost")
	if !s.Bool("yes") {
		if !terminal() {
			return model.Errorf(model.CodeRefused, "a recovery gives up all servers but %s", args[0]).
				WithHint("nothing was done; --yes with --lost NAME for each of them does it")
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
		lost = strings.Fields(s.ask(fmt.Sprintf("\nWhat only they know of the state will be lost. Type their names to give them up (%s): ", strings.Join(others, " "))))
	}
	out, err := survivor.Recover(ctx, args[0], lost)
	return s.changed(out, err)
}

// at is a connection to the daemon of one host; to whoever answers, where that host is not known now.
func (s *session) at(ctx context.Context, name string) (*client.Client, error) {
	cfg, err := settings(s.Context)
	if err != nil {
		return nil, err
	}
	if known, err := s.api.Hosts(ctx, client.Read{}); err == nil {
		if i := slices.IndexFunc(known.Hosts, func(h api.HostDetail) bool { return h.Name == name }); i >= 0 {
			cfg.Addresses = []string{known.Hosts[i].API}
		}
	}
	return client.New(cfg)
}
