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

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/provision/fleet"
	"github.com/pgctl/pgctl/provision/host"
)

func hostGroup() *command {
	return &command{
		Name: "host", Usage: "show, add, replace, drain, reboot, remove or uninstall a host",
		Subcommands: []*command{
			clientCommand(&command{Name: "list", Usage: "list hosts"}, listHosts),
			clientCommand(&command{Name: "show", ArgsUsage: "HOST", Usage: "show the details of a host"}, showHost),
			hostAddCommand(),
			hostReplaceCommand(),
			clientCommand(&command{
				Name: "drain", ArgsUsage: "HOST", Usage: "move a host's instances to other hosts",
				Description: withExamples(
					"Clones each instance to another host before removing it; primaries switch over. The old\n"+
						"data directories are kept. If no host can take an instance, it stays and pgctl status\n"+
						"shows the reason. A switchover waits for the cluster's maintenance window.",
					"pgctl host drain db-3 --wait"),
				Flags: slices.Concat([]cli.Flag{nowFlag()}, waitFlags(defaultWaitTimeout)),
			}, drainHost),
			clientCommand(&command{
				Name: "undrain", ArgsUsage: "HOST", Usage: "allow instances on a drained host again",
			}, changeAction("TODO %s", (*client.Client).Undrain)),
			clientCommand(&command{
				Name: "remove", ArgsUsage: "HOST", Usage: "remove a drained host whose daemon has stopped",
				Flags: []cli.Flag{
					&cli.BoolFlag{Name: "discard-wal", Usage: "give up WAL that the host has failed to archive"},
				},
			}, func(ctx context.Context, s *session, args []string) error {
				return s.printChanged(s.api.RemoveHost(ctx, args[0], s.Bool("discard-wal")))
			}),
			{
				Name: "reboot", ArgsUsage: "HOST...", Usage: "reboot hosts one at a time, switching over first",
				Description: "Connects over SSH like pgctl up. Stops if the clusters do not regain their previous\n" +
					"health after a reboot. All clusters on the hosts must be in their maintenance window.",
				Flags: append(fleetFlags(), nowFlag(), &cli.BoolFlag{
					Name: "force", Usage: "reboot even if a cluster accepts no writes meanwhile; see pgctl whatif",
				}),
				Run: rebootHosts,
			},
			hostUninstallCommand(),
			{
				Name: "serve", Hidden: true, Usage: "serve requests from pgctl up on standard input",
				Action: func(c *cli.Context) error { return host.Serve(c.Context, c.App.Reader, c.App.Writer) },
			},
		},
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
			return s.print(plan.Primaries, func(w io.Writer) {
				fmt.Fprintln(w, "HOST\tSWITCHOVERS")
				for _, name := range plan.Hosts {
					fmt.Fprintf(w, "%s\t%s\n", name, strings.Join(plan.Primaries[name], ", "))
				}
			})
		},
	})
}

func hostsCommand() *command {
	return clientCommand(&command{Name: "hosts", Usage: "list hosts and the room left on them"}, listHosts)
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
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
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
			for _, line := range append(lines, h.roomLines()...) {
				fmt.Fprintf(w, "%s\t%s\n", line[0], orDash(line[1]))
			}
		})
	}

	return model.Errorf(model.CodeNotFound, "host %s not found", args[0]).Suggest(args[0], names)
}

// serverRole tells whether a host is a Raft server, and whether it is only that.
func serverRole(h hostWithRoom) string {
	switch {
	case h.Witness && h.Server:
		return "witness"
	case h.Witness:
		return "witness (no vote)"
	}
	return yesOrDash(h.Server)
}

// hostState returns the state of a host, or what has become of its disk.
func hostState(h hostWithRoom) string {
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
