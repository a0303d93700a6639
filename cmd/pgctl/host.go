package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

func hostCommand() *cli.Command {
	order := func(name, usage, description string, do func(*session, context.Context, string) (api.Changed, error), more ...cli.Flag) *cli.Command {
		return &cli.Command{
			Name: name, ArgsUsage: "HOST", Usage: usage, Description: description, Flags: slices.Concat(more, clientFlags()),
			Action: action("HOST", func(ctx context.Context, s *session, args []string) error {
				out, err := do(s, ctx, args[0])
				if err = s.changed(out, err); err != nil || !s.Bool("wait") {
					return err
				}
				return s.awaitEmpty(ctx, args[0])
			}),
		}
	}
	return &cli.Command{
		Name: "host", Usage: "show, add, replace, empty, reboot or remove a host",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "list the hosts, as pgctl hosts does", Flags: clientFlags(), Action: action("", listHosts)},
			{Name: "show", ArgsUsage: "HOST", Usage: "show all that is known of a host", Flags: clientFlags(), Action: action("HOST", showHost)},
			hostAddCommand(), hostReplaceCommand(),
			order("drain", "move a host's instances to others",
				"A copy joins on another host before the old one leaves; leaders hand over. The data stays on the host, beside.\n"+
					"Where no other host may carry an instance it stays, and pgctl status says why.",
				func(s *session, ctx context.Context, name string) (api.Changed, error) { return s.api.Drain(ctx, name) }, waitFlags()...),
			order("undrain", "let a host carry instances again", "",
				func(s *session, ctx context.Context, name string) (api.Changed, error) {
					return s.api.Undrain(ctx, name)
				}),
			order("remove", "forget a host that is drained and whose daemon has ended", "",
				func(s *session, ctx context.Context, name string) (api.Changed, error) {
					return s.api.RemoveHost(ctx, name)
				}),
			{
				Name: "reboot", ArgsUsage: "HOST...", Usage: "reboot hosts, one after the other; their leaders hand over first",
				Description: "Reached over SSH, as by pgctl up. After each, all that was well before must be well again; if not it stops there.",
				Flags:       append([]cli.Flag{knownHostsFlag()}, fleetFlags()...), Action: rebootHosts,
			},
			{
				Name: "authority", Usage: "have the servers renew the certificates of hosts",
				Description: "pgctl up has done this already. For hosts that were set up by hand, FOLDER has ca.pem and ca-key.pem, the\n" +
					"installation's authority. The servers get one below it that is good for hosts only; the key in FOLDER stays here.",
				Flags:  append([]cli.Flag{&cli.StringFlag{Name: "ca-from", Usage: "`FOLDER` with the installation's authority"}}, clientFlags()...),
				Action: action("", authority),
			},
			{
				Name: "serve", Hidden: true, Usage: "answer the requests of pgctl up on standard input",
				Action: func(c *cli.Context) error { return host.Serve(c.Context, c.App.Reader, c.App.Writer) },
			},
		},
	}
}

// awaitEmpty waits until a host carries no instance but those of deleted clusters, whose data is only kept.
func (s *session) awaitEmpty(ctx context.Context, name string) error {
	var kept []string
	err := s.await(ctx, "", 0, s.Duration("timeout"), func(ctx context.Context) (bool, string, error) {
		out, err := s.api.Hosts(ctx, client.Read{})
		at := slices.IndexFunc(out.Hosts, func(h api.HostDetail) bool { return h.Name == name })
		if err != nil || at < 0 {
			return false, "", err
		}
		all, err := s.api.Clusters(ctx, client.Read{})
		if err != nil {
			return false, "", err
		}
		var left []string
		kept = nil
		for _, instance := range out.Hosts[at].Instances {
			deleted := func(c api.ClusterSummary) bool {
				return c.Deleted && c.Name+"-" == instance[:strings.LastIndexByte(instance, '-')+1]
			}
			if slices.ContainsFunc(all.Clusters, deleted) {
				kept = append(kept, instance)
			} else {
				left = append(left, instance)
			}
		}
		return len(left) == 0, fmt.Sprintf("%s still has %s", name, strings.Join(left, ", ")), nil
	})
	if err == nil && len(kept) > 0 {
		s.say("%s keeps the data of deleted clusters: %s (pgctl delete NAME --keep 0s gives it up)", name, strings.Join(kept, ", "))
	}
	return err
}

// authority makes one for the servers.
func authority(ctx context.Context, s *session, _ []string) error {
	folder := s.String("ca-from")
	if folder == "" {
		return usageError("which authority?").At("ca-from").WithHint("--ca-from names the folder with ca.pem and ca-key.pem")
	}
	root, err := pki.LoadCA(filepath.Join(folder, "ca.pem"), filepath.Join(folder, "ca-key.pem"))
	if err == nil {
		err = delegate(ctx, s.api, root)
	}
	if err == nil {
		s.say("the servers renew the hosts' certificates")
	}
	return err
}

// delegate gives the servers an authority for hosts' certificates, unless they have one of ours.
func delegate(ctx context.Context, daemon *client.Client, root *pki.CA) error {
	have, err := daemon.CA(ctx)
	if err == nil && root.Signed([]byte(have.Certificate)) {
		return nil
	}
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	next, err := root.Delegate(time.Now())
	if err != nil {
		return err
	}
	certificate, key, err := next.PEM()
	if err == nil {
		_, err = daemon.SetCA(ctx, api.CAKey{Certificate: string(certificate), Key: string(key)})
	}
	return err
}
