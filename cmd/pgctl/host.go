package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/approval"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/provision/fleet"
	"github.com/pgctl/pgctl/provision/host"
)

func hostGroup() *command {
	return group("host", "list, add, replace, drain, reboot or remove hosts, or rebalance their primaries",
		hostListCommand(), hostShowCommand(), hostAddCommand(), hostInitCommand(), hostJoinCommand(), hostReplaceCommand(),
		hostApproveCommand(), hostDrainCommand(), hostUndrainCommand(), hostRebootCommand(), hostRemoveCommand(),
		hostUninstallCommand(), rebalanceCommand(), hostServeCommand())
}

func hostListCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list hosts and the room left on them",
		Description: withExamples(
			"The room is what no instance has reserved.",
			"pgctl host list"),
		Prints: []any{[]hostWithRoom{}},
	}, listHosts)
}

func hostShowCommand() *command {
	return clientCommand(&command{
		Name: "show", ArgsUsage: "HOST", Usage: "show the details of a host",
		Description: withExamples(
			"Includes its labels, its reservations and what fills its disks.",
			"pgctl host show db-1"),
		Prints: []any{hostWithRoom{}},
	}, showHost)
}

func hostServeCommand() *command {
	return &command{
		Name: "serve", Hidden: true, Usage: "serve requests from pgctl up on standard input",
		Action: func(c *cli.Context) error { return host.Serve(c.Context, c.App.Reader, c.App.Writer) },
	}
}

func hostRemoveCommand() *command {
	return clientCommand(&command{
		Name: "remove", ArgsUsage: "HOST", Usage: "remove a drained host whose daemon has stopped",
		Description: withExamples(
			"Its certificates are revoked. Only --discard-wal needs a confirmation.",
			"pgctl host remove db-3",
			"pgctl host remove db-3 --discard-wal --confirm db-3"),
		Effect: destroys,
		Flags: []cli.Flag{
			discardWALFlag(),
		},
		Prints: []any{api.ChangeResult{}},
	}, removeHost)
}

func removeHost(ctx context.Context, s *session, args []string) error {
	effect := "remove host " + args[0]
	if s.Bool("discard-wal") {
		effect += ", and give up the WAL that it has not archived"
	}

	return s.carryOut(ctx, change{
		effect:   effect,
		name:     args[0],
		harmless: !s.Bool("discard-wal"),
		send: func(ctx context.Context) (api.ChangeResult, error) {
			return s.api.RemoveHost(ctx, args[0], s.Bool("discard-wal"))
		},
	})
}

func hostRebootCommand() *command {
	return &command{
		Name: "reboot", ArgsUsage: "HOST...", Usage: "reboot hosts one at a time, switching over first",
		Description: withExamples(
			"Connects over SSH like pgctl up. Stops if the clusters do not regain their previous\n"+
				"health after a reboot. All clusters on the hosts must be in their maintenance window.",
			"pgctl host reboot db-1 db-2 db-3"),
		Effect: disrupts,
		Flags:  append(fleetFlags(), nowFlag(), forceFlag()),
		Prints: []any{fleet.RebootPlan{}},
		Run:    rebootHosts,
	}
}

func rebootHosts(ctx context.Context, s *session, hosts []string) error {
	inventory, err := s.readInventory()
	if err != nil {
		return err
	}

	return fleet.Reboot(ctx, fleet.RebootOptions{
		Options:   s.sshOptions(),
		Inventory: inventory,
		Hosts:     hosts,
		Now:       s.Bool("now"),
		Force:     s.Bool("force"),
		ShowPlan: func(plan fleet.RebootPlan) error {
			return s.print(plan, func(w io.Writer) {
				fmt.Fprintln(w, "HOST\tSWITCHOVERS")
				for _, name := range plan.Hosts {
					rowf(w, "%s\t%s\n", name, strings.Join(plan.Primaries[name], ", "))
				}
				for _, name := range plan.Hosts {
					printStops(w, name, plan.Stops[name])
				}
				for _, cluster := range slices.Sorted(maps.Keys(plan.Unlogged)) {
					fmt.Fprintf(w, "%s: %s\n", cluster, plan.Unlogged[cluster].Warning())
				}
			})
		},
	})
}

func printStops(w io.Writer, host string, stops []fleet.RebootStop) {
	for _, s := range stops {
		fmt.Fprintf(w, "%s: stops while %s is down: %s\n", s.Cluster, host, s.Reason)
	}
}

func listHosts(ctx context.Context, s *session, _ []string) error {
	hosts, err := s.hostsWithRoom(ctx)
	if err != nil {
		return err
	}

	return s.print(hosts, func(w io.Writer) {
		fmt.Fprintln(w, "NAME\tDATA CENTER\tADDRESS\tSERVER\tVERSION\tPOSTGRESQL\tSTATE\tLAST SEEN\t"+
			"CPUS LEFT\tMEMORY LEFT\tSTORAGE LEFT\tDISK USED\tINSTANCES")
		for _, h := range hosts {
			rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
				h.Name, orDash(h.DataCenter), h.Address, serverRole(h), orDash(h.Version),
				orDash(postgresVersions(h)), orDash(hostState(h)), formatLastSeen(h.HeartbeatAgeMs), h.left(),
				h.fullestDisk(), orDash(strings.Join(h.Instances, ",")))
		}
	})
}

func showHost(ctx context.Context, s *session, args []string) error {
	hosts, err := s.hostsWithRoom(ctx)
	if err != nil {
		return err
	}

	var names []string
	for _, h := range hosts {
		names = append(names, h.Name)
		if h.Name != args[0] {
			continue
		}

		return s.print(h, func(w io.Writer) {
			var labels []string
			for _, key := range slices.Sorted(maps.Keys(h.Labels)) {
				labels = append(labels, key+"="+h.Labels[key])
			}

			lines := [][2]string{
				{"name", h.Name},
				{"data center", h.DataCenter},
				{"labels", strings.Join(labels, " ")},
				{"address", h.Address},
				{"api", h.API},
				{"server", serverRole(h)},
				{"server policy", cmp.Or(h.MayServe, string(voters.Auto))},
				{"drained", yesOrDash(h.Drained)},
				{"pgctl", h.Version},
				{"postgresql", postgresVersions(h)},
				{"pools", strings.Join(h.Pools, " ")},
				{"state", hostState(h)},
				{"rebooting", yesOrDash(h.Rebooting)},
				{"last seen", formatLastSeen(h.HeartbeatAgeMs)},
				{"instances", strings.Join(h.Instances, " ")},
			}
			if h.Declared != nil {
				lines = append(lines, [2]string{"declares", approval.Describe(*h.Declared)})
			}
			if h.Duplicate != "" {
				lines = append(lines, [2]string{"second machine", h.Duplicate})
			}
			for _, line := range append(lines, h.roomLines()...) {
				rowf(w, "%s\t%s\n", line[0], orDash(line[1]))
			}
		})
	}

	return model.Errorf(model.CodeNotFound, "host %s not found", args[0]).Suggest(args[0], names)
}

// serverRole tells whether a host is a Raft server, and whether it is only that.
func serverRole(h hostWithRoom) string {
	switch {
	case h.Unapproved:
		return "not approved"
	case h.Witness && h.Server:
		return "witness"
	case h.Witness:
		return "witness (no vote)"
	}
	return yesOrDash(h.Server)
}

// hostState returns the state of a host, or what is wrong with its machine.
func hostState(h hostWithRoom) string {
	if h.Duplicate != "" {
		return "duplicate-host"
	}
	if len(h.DiskFaults) > 0 {
		return "disk-" + string(h.DiskFaults[0].State)
	}
	return string(h.State)
}

func postgresVersions(h hostWithRoom) string {
	var versions []string
	for _, p := range h.Postgres {
		versions = append(versions, p.Version)
	}
	return strings.Join(versions, ",")
}
