package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/api/client/contexts"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
)

// knownHosts is the list of the last `pgctl up`, beside the installation's keys.
const knownHosts = "hosts.yaml"

// fleet is the hosts of an installation, reached over SSH.
type fleet struct {
	*session
	dir     string // of the installation's files on this workstation
	logins  *provision.Logins
	program *provision.Program
	system  string // that it was built for
	crews   []*crew
	here    bool // its only host is this machine
}

// fleetFlags are those of every command that works on hosts over SSH.
func fleetFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "dry-run", Usage: "only show what would be done"},
		&cli.BoolFlag{Name: "yes", Usage: "do not ask"},
		&cli.StringFlag{Name: "ssh-config", Usage: "`FILE` instead of ~/.ssh/config"},
		&cli.StringSliceFlag{Name: "host-key-sha256", Usage: "`FINGERPRINT` of a new host's SSH key that may be trusted"},
		&cli.BoolFlag{Name: "ask-password", Usage: "ask for a password where no SSH key is accepted"},
		&cli.StringFlag{Name: "binary", Usage: "`FILE`: the pgctl for the hosts, where it is not this one"},
		outputFlag(),
	}
}

func newFleet(s *session) *fleet {
	return &fleet{session: s, logins: &provision.Logins{
		Person: person{}, Passwords: s.Bool("ask-password"), Fingerprints: s.StringSlice("host-key-sha256"), Config: s.String("ssh-config"),
	}}
}

// load reads the program for the hosts.
func (r *fleet) load() error {
	path := r.String("binary")
	if path == "" {
		own, err := os.Executable()
		if err != nil {
			return err
		}
		path = own
	}
	program, err := os.ReadFile(path)
	if err == nil {
		r.system, err = host.SystemOf(program)
	}
	if err != nil {
		return usageError("cannot use %s as the program for the hosts: %v", path, err).WithHint("--binary names a pgctl for Linux")
	}
	r.program = provision.NewProgram(program)
	return nil
}

func (r *fleet) enlist(hosts []provision.ListEntry, dir string) {
	r.dir = dir
	for _, h := range hosts {
		r.crews = append(r.crews, &crew{entry: h})
	}
}

// failed says where something went wrong.
func (r *fleet) failed(w *crew, err error) error {
	if e, ok := errors.AsType[*model.Error](err); ok {
		said := *e
		said.Message = w.entry.Name + ": " + said.Message
		return &said
	}
	return fmt.Errorf("%s: %w", w.entry.Name, err)
}

func knownHostsFlag() cli.Flag {
	return &cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "`FILE` with the hosts; without it those of the last pgctl up"}
}

// hosts reads the list: that of --file, or of the last `pgctl up` for this installation.
func (r *fleet) hosts() (text []byte, list *provision.HostList, err error) {
	path := r.String("file")
	if path == "" {
		cfg, err := contexts.DefaultPath()
		if err != nil {
			return nil, nil, err
		}
		name, err := contexts.ResolveName(cfg, r.String("context"))
		if err != nil {
			return nil, nil, err
		}
		path = filepath.Join(filepath.Dir(cfg), name, knownHosts)
		if _, err := os.Stat(path); name == "" || errors.Is(err, fs.ErrNotExist) {
			return nil, nil, usageError("which hosts?").WithHint("-f hosts.yaml names them; examples/hosts.yaml shows how")
		}
	}
	if text, err = readManifest(path, r.App.Reader); err != nil {
		return nil, nil, err
	}
	if list, err = provision.ReadHostList(text); err != nil {
		return nil, nil, model.InFile(path, err)
	}
	return text, list, nil
}

// openFleet reads which hosts there are, and the program for them.
func openFleet(c *cli.Context) (*fleet, error) {
	s, err := offline(c)
	if err != nil {
		return nil, err
	}
	r := newFleet(s)
	_, list, err := r.hosts()
	if err != nil {
		return nil, err
	}
	cfg, err := contexts.DefaultPath()
	if err != nil {
		return nil, err
	}
	r.enlist(list.Hosts, filepath.Join(filepath.Dir(cfg), list.Installation))
	return r, r.load()
}

// connect lets the session speak with the servers, through the connections to their hosts.
func (r *fleet) connect(ctx context.Context) ([]api.Server, error) {
	var addresses []string
	for _, w := range r.crews {
		addresses = append(addresses, w.api())
	}
	any, err := client.New(r.access(addresses, r.through))
	if err != nil {
		return nil, err
	}
	defer any.Close()
	out, err := any.Servers(ctx)
	if err != nil {
		return nil, err
	}
	addresses = nil
	for _, w := range r.crews { // agents hear no heartbeats
		if slices.ContainsFunc(out.Servers, func(s api.Server) bool { return s.Name == w.entry.Name }) {
			addresses = append(addresses, w.api())
		}
	}
	r.session.api, err = client.New(r.access(addresses, r.through))
	return out.Servers, err
}

// through reaches an API by way of its own host.
func (r *fleet) through(ctx context.Context, network, address string) (net.Conn, error) {
	if r.here {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	for _, w := range r.crews {
		if remote := w.remote.Load(); w.api() == address && remote != nil {
			return remote.Through(ctx, network, address)
		}
	}
	return nil, fmt.Errorf("no SSH connection to %s", address)
}

// access is how an API is asked with the certificate that pgctl up made.
func (r *fleet) access(addresses []string, dial func(context.Context, string, string) (net.Conn, error)) client.Config {
	return client.Config{
		Addresses: addresses, Dial: dial, UserAgent: "pgctl/" + version(),
		CA: filepath.Join(r.dir, "ca.pem"), Cert: filepath.Join(r.dir, "operator.pem"), Key: filepath.Join(r.dir, "operator-key.pem"),
	}
}
