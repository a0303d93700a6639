package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/provision/fleet"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

func hostCommand() *cli.Command {
	return &cli.Command{
		Name: "host", Usage: "show, add, replace, drain, reboot or remove a host",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "list hosts", Flags: clientFlags(), Action: action("", listHosts)},
			{
				Name: "show", ArgsUsage: "HOST", Usage: "show the details of a host",
				Flags: clientFlags(), Action: action("HOST", showHost),
			},
			hostAddCommand(),
			hostReplaceCommand(),
			{
				Name: "drain", ArgsUsage: "HOST", Usage: "move a host's instances to other hosts",
				Description: withExamples(
					"Clones each instance to another host before removing it; primaries switch over. The old\n"+
						"data directories are kept. If no host can take an instance, it stays and pgctl status\n"+
						"shows the reason.",
					"pgctl host drain db-3 --wait"),
				Flags: slices.Concat(waitFlags(), clientFlags()), Action: hostAction((*client.Client).Drain),
			},
			{
				Name: "undrain", ArgsUsage: "HOST", Usage: "allow instances on a drained host again",
				Flags: clientFlags(), Action: hostAction((*client.Client).Undrain),
			},
			{
				Name: "remove", ArgsUsage: "HOST", Usage: "remove a drained host whose daemon has stopped",
				Flags: clientFlags(), Action: hostAction((*client.Client).RemoveHost),
			},
			{
				Name: "reboot", ArgsUsage: "HOST...", Usage: "reboot hosts one at a time, switching over first",
				Description: "Connects over SSH like pgctl up. Stops if the clusters do not regain their previous\n" +
					"health after a reboot.",
				Flags: fleetFlags(), Action: rebootHosts,
			},
			{
				Name: "authority", Usage: "enable automatic renewal of host certificates",
				Description: "Gives the Raft servers an intermediate CA for host certificates only. The root key\n" +
					"stays on this machine. Needed only for hosts that were not set up by pgctl up.",
				Flags: append([]cli.Flag{
					&cli.StringFlag{Name: "ca-from", Usage: "`DIR` with the installation's ca.pem and ca-key.pem"},
				}, clientFlags()...),
				Action: action("", authority),
			},
			{
				Name: "serve", Hidden: true, Usage: "serve requests from pgctl up on standard input",
				Action: func(c *cli.Context) error { return host.Serve(c.Context, c.App.Reader, c.App.Writer) },
			},
		},
	}
}

// hostAction returns an action that makes one API call for a host. With --wait it then waits for the host to drain.
func hostAction(call func(*client.Client, context.Context, string) (api.Changed, error)) cli.ActionFunc {
	return action("HOST", func(ctx context.Context, s *session, args []string) error {
		if err := s.changed(call(s.api, ctx, args[0])); err != nil || !s.Bool("wait") {
			return err
		}
		return s.waiter().Drained(ctx, args[0])
	})
}

func authority(ctx context.Context, s *session, _ []string) error {
	folder := s.String("ca-from")
	if folder == "" {
		return usageError("no CA specified").At("ca-from").
			WithHint("use --ca-from with the directory that contains ca.pem and ca-key.pem")
	}
	root, err := pki.LoadCA(filepath.Join(folder, "ca.pem"), filepath.Join(folder, "ca-key.pem"))
	if err == nil {
		err = fleet.EnableCertificateRenewal(ctx, s.api, root)
	}
	if err == nil {
		s.say("the Raft servers now renew host certificates")
	}
	return err
}

func rebootHosts(c *cli.Context) error {
	s, err := offline(c)
	if err != nil {
		return err
	}
	inventory, err := s.readInventory()
	if err != nil {
		return err
	}
	return fleet.Reboot(c.Context, fleet.RebootOptions{
		Options: s.sshOptions(), Inventory: inventory, Hosts: c.Args().Slice(),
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
