package main

import (
	"cmp"
	"context"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision"
)

const sshAddress = "[USER@]ADDRESS[:PORT]"

func hostAddCommand() *cli.Command {
	return &cli.Command{
		Name: "add", ArgsUsage: sshAddress, Usage: "take one more server, reached over SSH, into the installation",
		Description: "The same as one more entry in the list of `pgctl up`: that of the last time gets it. If you keep a list of your own,\n" +
			"write it there, too.",
		Flags: slices.Concat(entryFlags(), upFlags()),
		Action: func(c *cli.Context) error {
			return setUp(c, sshAddress, func(ctx context.Context, r *upRun) error {
				entry, err := entryOf(c)
				if err != nil {
					return err
				}
				if err := r.locate(ctx, &entry, c.Args().First()); err != nil {
					return err
				}
				entry.DataCenter = cmp.Or(entry.DataCenter, "default") // as the list is read back
				added := func(h provision.ListEntry) bool {
					h.SSH = entry.SSH // completed since
					return reflect.DeepEqual(h, entry)
				}
				if !slices.ContainsFunc(r.list.Hosts, added) { // else this command was interrupted before
					r.list.Hosts = append(r.list.Hosts, entry)
				}
				return nil
			})
		},
	}
}

// entryFlags say what a host is to be.
func entryFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "name", Usage: "`NAME` of the host; without it what the host calls itself"},
		&cli.StringFlag{Name: "dc", Usage: "`NAME` of its data center"},
		&cli.StringSliceFlag{Name: "label", Usage: "`KEY=VALUE`, for the placement of clusters"},
		&cli.StringFlag{Name: "server", Usage: "may it hold the replicated state? `WISH`: auto, always or never"},
	}
}

func entryOf(c *cli.Context) (provision.ListEntry, error) {
	entry := provision.ListEntry{Name: c.String("name"), DataCenter: c.String("dc"), Server: c.String("server")}
	for _, label := range c.StringSlice("label") {
		key, value, ok := strings.Cut(label, "=")
		if !ok {
			return entry, usageError("%q is no label", label).At("label").WithHint("--label disk=nvme")
		}
		if entry.Labels == nil {
			entry.Labels = map[string]string{}
		}
		entry.Labels[key] = value
	}
	return entry, nil
}

func hostReplaceCommand() *cli.Command {
	return &cli.Command{
		Name: "replace", ArgsUsage: "HOST [ADDRESS]", Usage: "set up a new machine under the name of a host that is lost",
		Description: "Its instances are copied anew from their leaders. ADDRESS, " + sshAddress + ", is where the new machine is reached,\n" +
			"if that changed. The old one must never come back.",
		Flags: upFlags(),
		Action: func(c *cli.Context) error {
			return setUp(c, "HOST [ADDRESS]", func(ctx context.Context, r *upRun) error {
				i := slices.IndexFunc(r.list.Hosts, func(h provision.ListEntry) bool { return h.Name == c.Args().First() })
				if i < 0 {
					return model.Errorf(model.CodeNotFound, "there is no host %s in the list", c.Args().First()).At("HOST")
				}
				r.replaced = c.Args().First()
				if c.NArg() < 2 {
					return nil
				}
				return r.locate(ctx, &r.list.Hosts[i], c.Args().Get(1))
			})
		},
	}
}

// locate fills in where a host is reached, and what it calls itself, if it has no name yet. It logs in to find out.
func (r *upRun) locate(ctx context.Context, h *provision.ListEntry, where string) error {
	h.SSH = provision.Route{}
	user, address, found := strings.Cut(where, "@")
	if !found {
		user, address = "", where
	}
	h.SSH.User, h.SSH.Address = user, address
	if name, port, err := net.SplitHostPort(address); err == nil {
		h.SSH.Address = name
		if h.SSH.Port, err = strconv.Atoi(port); err != nil {
			return usageError("%q is no port", port).At("ADDRESS")
		}
	}
	remote, err := r.logins.Dial(ctx, h.SSH.Or(r.list.SSH))
	if err != nil {
		return err
	}
	defer remote.Close()
	out, err := remote.Run(ctx, `echo "$(uname -n) $SSH_CONNECTION"`, nil) // client's address and port, then the host's own
	if err != nil {
		return err
	}
	said := strings.Fields(out)
	if len(said) != 5 {
		return model.Errorf(model.CodeUnavailable, "%s does not say what its address is", where).WithHint("write it into the list, and run `pgctl up -f`")
	}
	h.Address = said[3]
	if h.Name == "" {
		h.Name, _, _ = strings.Cut(strings.ToLower(said[0]), ".")
	}
	return nil
}

// rewrite makes the list's text anew, after a change of its hosts, and checks it.
func (r *upRun) rewrite() error {
	text, err := yaml.Marshal(r.list)
	if err != nil {
		return err
	}
	r.text = text
	r.list, err = provision.ReadHostList(text)
	return err
}
