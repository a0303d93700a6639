package main

import (
	"context"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/api/client/contexts"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

// The other way in than pgctl up: for people who log in to each machine.

func hereFlags() []cli.Flag {
	return slices.Concat(entryFlags(), []cli.Flag{
		&cli.StringFlag{Name: "address", Usage: "`IP` where applications and other hosts reach this machine, if it has several"},
		&cli.BoolFlag{Name: "dry-run", Usage: "only show what would be done"},
		&cli.BoolFlag{Name: "yes", Usage: "do not ask"},
		packagesFlag(), outputFlag(),
	})
}

func initCommand() *cli.Command {
	return &cli.Command{
		Name: "init", Usage: "make this machine the first host of an installation",
		Description: "For who logs in to each machine; from a workstation that reaches all of them over SSH there is pgctl up. The keys\n" +
			"of the installation stay here, in one file that a passphrase encrypts. The next hosts are added with pgctl join.",
		Flags: slices.Concat(hereFlags(), []cli.Flag{
			&cli.StringFlag{Name: "installation", Value: "pgctl", Usage: "`NAME` of the new installation"},
			caFromFlag(), passphraseFlag(),
		}),
		Action: func(c *cli.Context) error {
			r, err := newHere(c, "")
			if err != nil {
				return err
			}
			r.list.Installation = c.String("installation")
			if err := r.rewrite(); err != nil {
				return err
			}
			if err := r.run(c.Context); err != nil || c.Bool("dry-run") {
				return err
			}
			r.say("\nThe next machine: pgctl join %s --ca-fingerprint %s\nwith a token that is made here: pgctl token create join --role admin --expires 1h",
				r.list.Hosts[0].Address, pki.Fingerprint([]byte(r.keys.Certificate)))
			return nil
		},
	}
}

func joinCommand() *cli.Command {
	return &cli.Command{
		Name: "join", ArgsUsage: "ADDRESS", Usage: "make this machine a host of an installation that there is",
		Description: "ADDRESS is that of one of its servers. An admin's token is asked for, or read from standard input. The authority of\n" +
			"the installation is trusted when you say so: you are shown its fingerprint, unless --ca or --ca-fingerprint names it.",
		Flags: slices.Concat(hereFlags(), []cli.Flag{
			&cli.StringFlag{Name: "ca", Usage: "`FILE` with the installation's authority"}, caFingerprintFlag(),
			&cli.StringFlag{Name: "token", Usage: "`FILE` with an admin's token"},
		}),
		Action: func(c *cli.Context) error {
			r, err := newHere(c, "ADDRESS")
			if err != nil {
				return err
			}
			if err := r.rewrite(); err != nil {
				return err
			}
			return r.join(c.Context, c.Args().First())
		},
	}
}

// newHere begins what concerns only this machine.
func newHere(c *cli.Context, arguments string) (*upRun, error) {
	r, err := newUp(c, arguments)
	if err != nil {
		return nil, err
	}
	if os.Geteuid() != 0 {
		return nil, model.Errorf(model.CodeUnauthorized, "only root can make this machine a host").WithHint("run it with sudo")
	}
	r.here = true
	entry, err := entryOf(c)
	if err != nil {
		return nil, err
	}
	if entry.Name == "" {
		name, err := os.Hostname()
		if err != nil {
			return nil, err
		}
		entry.Name, _, _ = strings.Cut(strings.ToLower(name), ".")
	}
	if entry.Address = c.String("address"); entry.Address == "" {
		if entry.Address, err = ownAddress(); err != nil {
			return nil, err
		}
	}
	r.list = &provision.HostList{Hosts: []provision.ListEntry{entry}}
	return r, nil
}

// ownAddress is the only one that this machine has beside those that only it can reach.
func ownAddress() (string, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}
	var found []string
	for _, a := range all {
		if network, ok := a.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			found = append(found, network.IP.String())
		}
	}
	if len(found) != 1 {
		return "", usageError("where do other hosts reach this machine? It has %d addresses: %s", len(found), strings.Join(found, ", ")).
			At("address").WithHint("--address names one")
	}
	return found[0], nil
}

// join asks a server to admit this machine, and sets it up with what it answers.
func (r *upRun) join(ctx context.Context, address string) error {
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(address, strconv.Itoa(apiPort))
	}
	authority, err := r.trusted(ctx, address)
	if err != nil {
		return err
	}
	r.keys = &installation{Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw}))}
	err = r.keys.readPackages(r.String("packages"))
	if err == nil {
		err = r.load()
	}
	if err != nil {
		return err
	}
	r.enlist(r.list.Hosts, "")
	defer r.leave()
	w := r.crews[0]
	if err := r.look(ctx, w); err != nil {
		return err
	}
	if w.facts.Units[host.Daemon].Active {
		return r.finish(ctx, w)
	}
	if _, err := r.show(); err != nil || r.Bool("dry-run") {
		return err
	}
	if !r.Bool("yes") && !r.logins.Person.Confirm("Make this machine the host "+w.entry.Name+" of "+authority.Subject.CommonName+"?") {
		return model.Errorf(model.CodeRefused, "nothing was done").WithHint("--yes does it without asking")
	}
	server, done, err := r.admin(address)
	if err != nil {
		return err
	}
	defer done()
	if err := r.admit(ctx, server, w); err != nil {
		return err
	}
	if err := r.carryOut(ctx, w); err != nil {
		return err
	}
	if err := r.known(ctx, server); err != nil {
		return err
	}
	r.say("%s is a host of %s", w.entry.Name, authority.Subject.CommonName)
	return nil
}

// finish starts what a run before this one did not, on a machine that was admitted then.
func (r *upRun) finish(ctx context.Context, w *crew) error {
	there := *w.facts
	there.Own, there.Postgres = there.Program, []string{"there"} // nothing is installed
	if w.steps = (&host.Wish{Units: []string{host.Daemon, host.Guard}}).Plan(&there); !r.Bool("dry-run") {
		if err := r.carryOut(ctx, w); err != nil {
			return err
		}
	}
	r.say("this machine is a host of that installation already: pgctl hosts")
	return nil
}

// admin speaks to a server with the token of an admin, until done is called.
func (r *upRun) admin(address string) (server *client.Client, done func(), err error) {
	folder, err := os.MkdirTemp("", "pgctl-join-")
	if err != nil {
		return nil, nil, err
	}
	forget := func() { _ = os.RemoveAll(folder) } // only root reads it
	ca, token := filepath.Join(folder, "ca.pem"), filepath.Join(folder, "token")
	if err = durable.WriteFile(ca, []byte(r.keys.Certificate)); err == nil {
		err = contexts.WriteToken(token, r.token)
	}
	if err == nil {
		server, err = client.New(client.Config{Addresses: []string{address}, CA: ca, Token: token, UserAgent: "pgctl/" + version()})
	}
	if err != nil {
		forget()
		return nil, nil, err
	}
	return server, func() { server.Close(); forget() }, nil
}

// admit gets this machine's certificate, and plans what is to be done with it.
func (r *upRun) admit(ctx context.Context, server *client.Client, w *crew) error {
	key, public, err := pki.NewKeyPair()
	if err != nil {
		return err
	}
	secret, err := key.PEM()
	if err != nil {
		return err
	}
	given, err := server.Admit(ctx, api.Newcomer{Name: w.entry.Name, Address: w.entry.Address, Key: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))})
	if err != nil {
		return err
	}
	r.keys.GossipKey = given.GossipKey
	var ports []host.Port
	owner := map[string]string{}
	for _, s := range given.Servers {
		r.keys.Servers = append(r.keys.Servers, firstServer(s))
		for _, port := range []int{apiPort, raftPort, gossipPort} {
			p := host.Port{Network: "tcp", Address: net.JoinHostPort(s.Address, strconv.Itoa(port))}
			ports, owner[p.String()] = append(ports, p), s.Name
		}
	}
	if err := w.reaches(ctx, ports, owner); err != nil {
		return err
	}
	wish, err := r.keys.wish(w.entry, w.facts, time.Now())
	if err != nil {
		return err
	}
	certify(wish, []byte(given.Certificate), secret)
	w.steps = wish.Plan(w.facts)
	return nil
}
