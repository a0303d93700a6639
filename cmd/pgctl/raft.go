package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

func raftGroup() *command {
	return group("raft", "list the Raft servers, save or restore a snapshot, or recover from a lost quorum or a revert",
		raftListCommand(), raftSaveCommand(), raftRestoreCommand(), raftRecoverCommand(), raftLostCommand(),
		raftDismissCommand())
}

func raftListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list the Raft servers and pending membership changes",
		Description: withExamples(
			"Shows the view of the daemon that answers, so it works without a quorum.",
			"pgctl system raft list"),
		Prints: []any{api.Servers{}},
	}, showAction((*client.Client).Servers, (*session).showServers))
}

func raftSaveCommand() *command {
	return clientCommand(&command{
		Name: "save", ArgsUsage: "FILE", Usage: "write a snapshot, including encrypted secrets, to a file",
		Description: withExamples(
			"The snapshot has the installation's state, and no PostgreSQL data.",
			"pgctl system raft save state.snapshot"),
		Prints: []any{savedFile{}},
	}, saveSnapshot)
}

func raftRestoreCommand() *command {
	return clientCommand(&command{
		Name: "restore", ArgsUsage: "FILE", Usage: "replace the installation's entire state with a snapshot",
		Description: withExamples(
			"The snapshot may be older than the databases, so the leadership of every cluster is\n"+
				"unknown until its running primary confirms it or you choose a primary with\n"+
				"pgctl failover CLUSTER --to INSTANCE.\n\n"+
				"The present access rules, team members and passwords of pgctl's own roles stay.",
			"pgctl system raft restore state.snapshot"),
		Effect: disrupts,
		Prints: []any{api.ChangeResult{}},
	}, restoreSnapshot)
}

func raftRecoverCommand() *command {
	return clientCommand(&command{
		Name: "recover", ArgsUsage: "HOST", Usage: "start a new Raft group from one surviving server",
		Description: withExamples(
			"HOST starts a new group from its own state, and reachable hosts are added as servers.\n"+
				"Changes known only to the lost servers are discarded, so the leadership of every cluster is\n"+
				"unknown until its running primary confirms it or you run pgctl failover CLUSTER --to INSTANCE.\n"+
				"PostgreSQL data is not modified.\n\n"+
				"Make sure that the other servers are powered off: they must not continue as the old group.",
			"pgctl system raft recover db-1 --yes --lost db-2 --lost db-3"),
		Effect: disrupts,
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "lost", Usage: "permanently lost `HOST`; --yes needs it for every other server"},
		},
		Prints: []any{api.ChangeResult{}},
	}, recoverServers)
}

func raftLostCommand() *command {
	return clientCommand(&command{
		Name: "lost", Usage: "list the changes that were lost when the Raft servers went back in time",
		Description: withExamples(
			"Shows what each host had seen, and where it keeps its copy of that state.",
			"pgctl system raft lost"),
		Prints: []any{api.StoreReverts{}},
	}, showAction((*client.Client).StoreReverts, (*session).showStoreReverts))
}

func raftDismissCommand() *command {
	return clientCommand(&command{
		Name: "dismiss", Usage: "give up the lost changes, and end the problem store-reverted",
		Description: withExamples(
			"The hosts delete their copies of the state. Deleted clusters are purged and backups expire\n"+
				"again, by the manifests that the store has now. Data of clusters that it does not know stays.",
			"pgctl system raft dismiss"),
		Effect: disrupts,
		Prints: []any{api.ChangeResult{}},
	}, dismissStoreReverts)
}

func (s *session) showStoreReverts(out api.StoreReverts) error {
	return s.print(out, func(w io.Writer) {
		if len(out.Reverts) == 0 {
			fmt.Fprintln(w, "the store has no lost changes")
		}

		for _, r := range out.Reverts {
			kept := "has no copy of the state"
			if r.Path != "" {
				kept = "keeps the state in " + untrusted.Line(r.Path)
			}
			if r.Path != "" && r.Partial {
				kept += ", without secrets"
			}

			fmt.Fprintf(w, "%s %s\n", r.Host, kept)
			for _, change := range r.Changes {
				fmt.Fprintf(w, "  %s\n", untrusted.Line(change))
			}
			if r.Omitted > 0 {
				fmt.Fprintf(w, "  and %d more\n", r.Omitted)
			}
		}
	})
}

func dismissStoreReverts(ctx context.Context, s *session, _ []string) error {
	return s.carryOut(ctx, change{
		effect: "delete the copies of the changes that the store has lost",
		send:   s.api.DismissStoreReverts,
	})
}

func saveSnapshot(ctx context.Context, s *session, args []string) error {
	return s.saveFile(args[0], func(w io.Writer) (int64, error) { return s.api.SaveSnapshot(ctx, w) })
}

func restoreSnapshot(ctx context.Context, s *session, args []string) error {
	file, err := os.Open(args[0])
	if err != nil {
		return usageError("cannot read the snapshot: %w", err)
	}
	defer file.Close()

	// A pipe can be sent only once, so no dry run precedes the question.
	const effect = "replace the state of every cluster"
	if !s.Bool("dry-run") {
		if err := s.confirm(effect); err != nil {
			return err
		}
	}
	return s.carryOut(ctx, change{
		effect:   effect,
		harmless: true,
		send:     func(ctx context.Context) (api.ChangeResult, error) { return s.api.RestoreSnapshot(ctx, file) },
	})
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
			rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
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

func recoverServers(ctx context.Context, s *session, args []string) error {
	survivor, err := s.clientForHost(ctx, args[0])
	if err != nil {
		return err
	}
	defer survivor.Close()

	effect := "remove all Raft servers except " + args[0]
	lost := s.StringSlice("lost")
	switch {
	case s.Bool("dry-run") && len(lost) == 0:
		lost, err = s.showOtherServers(ctx, survivor, args[0])
	case s.Bool("dry-run") || s.Bool("yes"):
	case isTerminal():
		lost, err = s.askForLostServers(ctx, survivor, args[0])
	default:
		err = model.Errorf(model.CodeRefused, "this would %s", s.in(effect)).
			WithHint("nothing was changed; use --yes, and --lost HOST for each lost server")
	}
	if err != nil {
		return err
	}

	return s.carryOut(ctx, change{
		effect:   effect,
		harmless: true, // the names of the lost servers confirm it
		send:     func(ctx context.Context) (api.ChangeResult, error) { return survivor.Recover(ctx, args[0], lost) },
	})
}

func (s *session) askForLostServers(ctx context.Context, survivor *client.Client, name string) ([]string, error) {
	others, err := s.showOtherServers(ctx, survivor, name)
	if err != nil {
		return nil, err
	}

	answer := s.ask(fmt.Sprintf("\n%s. Type their names to remove them (%s): ",
		s.in("State known only to the other servers will be lost"), strings.Join(others, " ")))
	return strings.Fields(answer), nil
}

// showOtherServers prints the table of the servers that the named survivor knows, and returns the names of the others.
func (s *session) showOtherServers(ctx context.Context, survivor *client.Client, name string) ([]string, error) {
	known, err := survivor.Servers(ctx)
	if err != nil {
		return nil, err
	}

	var others []string
	for _, v := range known.Servers {
		if v.Name != name {
			others = append(others, v.Name)
		}
	}
	if s.format != "table" {
		return others, nil
	}
	return others, s.showServers(known)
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
