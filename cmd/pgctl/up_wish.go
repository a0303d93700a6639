package main

import (
	"bytes"
	"cmp"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/BurntSushi/toml"

	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/voters"
	"github.com/pgctl/pgctl/packaging"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

const upHeader = "# Written by `pgctl up`, which writes it again. What is not here is as in the commented example.\n"

// hostConfig is what a host's configuration has beside the defaults.
type hostConfig struct {
	Name          string            `toml:"name"`
	DataCenter    string            `toml:"data_center"`
	Address       string            `toml:"address"`
	DataDir       string            `toml:"data_dir,omitempty"`
	Pools         map[string]string `toml:"pools,omitempty"`
	PostgresPaths []string          `toml:"postgres_paths"`
	Labels        map[string]string `toml:"labels,omitempty"`
	Cluster       hostGroup         `toml:"cluster"`
}

type hostGroup struct {
	Server   bool     `toml:"server"`
	MayServe string   `toml:"may_serve,omitempty"`
	Servers  []string `toml:"servers,omitempty"`
	Join     []string `toml:"join"`
}

// choose makes some of the hosts the first servers. An installation that runs changes them by itself, as hosts and their
// wishes change.
func (i *installation) choose(hosts []provision.ListEntry) error {
	if len(i.Servers) > 0 {
		return i.settled(hosts)
	}
	var candidates []voters.Host
	for _, h := range hosts {
		candidates = append(candidates, voters.Host{Name: h.Name, DataCenter: h.DataCenter, Server: voters.Wish(h.Server)})
	}
	names, err := voters.Choose(candidates)
	for _, h := range hosts {
		if slices.Contains(names, h.Name) {
			i.Servers = append(i.Servers, firstServer{h.Name, h.Address})
		}
	}
	return err
}

// settled refuses what an installation that runs cannot become.
func (i *installation) settled(hosts []provision.ListEntry) error {
	for _, h := range hosts {
		at := slices.IndexFunc(i.Servers, func(s firstServer) bool { return s.Name == h.Name })
		switch {
		case !slices.Contains([]voters.Wish{"", voters.Auto, voters.Always, voters.Never}, voters.Wish(h.Server)):
			return model.Errorf(model.CodeInvalid, "%q is none of auto, always, never", h.Server).At("server of " + h.Name)
		case at >= 0 && h.Address != i.Servers[at].Address:
			return model.Errorf(model.CodeRefused, "the others know %s at %s", h.Name, i.Servers[at].Address).At("address of " + h.Name).
				WithHint("a new machine gets the old one's address, or another name")
		}
	}
	return nil
}

func (i *installation) server(name string) bool {
	return slices.ContainsFunc(i.Servers, func(s firstServer) bool { return s.Name == name })
}

// addresses are those of the servers, with a port.
func (i *installation) addresses(port int) []string {
	var all []string
	for _, s := range i.Servers {
		all = append(all, net.JoinHostPort(s.Address, strconv.Itoa(port)))
	}
	return all
}

// The ports of docs/ports.md.
const (
	apiPort       = 7432
	raftPort      = 7433
	gossipPort    = 7434
	heartbeatPort = 7435
)

func (i *installation) ports(h provision.ListEntry) []host.Port {
	at := func(network string, port int) host.Port {
		return host.Port{Network: network, Address: net.JoinHostPort(h.Address, strconv.Itoa(port))}
	}
	all := []host.Port{at("tcp", apiPort), at("tcp", gossipPort), at("udp", gossipPort), at("udp", heartbeatPort)}
	if i.server(h.Name) || voters.Wish(h.Server) != voters.Never {
		all = append(all, at("tcp", raftPort))
	}
	return all
}

// wish is what a host is to have. A certificate is issued when the one that was found does not last; found is nil
// before anything is known.
func (i *installation) wish(h provision.ListEntry, found *host.Facts, now time.Time) (*host.Wish, error) {
	w := &host.Wish{Ports: i.ports(h), Packages: i.packages, Data: cmp.Or(h.DataDir, host.DefaultData), Pools: slices.Sorted(maps.Values(h.Pools))}
	put := func(path string, mode fs.FileMode, text []byte, readers ...string) {
		w.Files = append(w.Files, host.File{Path: path, Mode: mode, Text: text, For: readers})
	}
	cfg, err := i.config(h)
	if err != nil {
		return nil, err
	}
	put(host.CA, 0o644, []byte(i.Certificate), host.Daemon)
	put("/etc/pgctl/gossip.key", 0o600, []byte(i.GossipKey+"\n"), host.Daemon)
	if i.server(h.Name) && (found == nil || !found.Units[host.Daemon].Active) { // later it is given, and taken away, by the others
		put("/etc/pgctl/secret.key", 0o600, []byte(i.SecretKey+"\n"), host.Daemon)
	}
	request := pki.Request{Name: h.Name, Role: pki.Agent, Addresses: []string{h.Address}, Validity: pki.HostCertificateValidity}
	if i.server(h.Name) {
		request.Role = pki.Server
	}
	if found != nil && i.authority != nil && !i.authority.Issued([]byte(found.Certificate), request, now.Add(renewBefore)) {
		pair, err := i.authority.Issue(request, now)
		if err != nil {
			return nil, err
		}
		certificate, key, err := pair.PEM()
		if err != nil {
			return nil, err
		}
		certify(w, certificate, key)
	}
	put(config.DefaultPath, 0o644, cfg, host.Daemon, host.Guard)
	if !h.KeepKernel {
		text, err := packaging.Files.ReadFile("sysctl.conf")
		if err != nil {
			return nil, err
		}
		put("/etc/sysctl.d/60-pgctl.conf", 0o644, text, host.Kernel)
	}
	for _, unit := range []string{host.Daemon, host.Guard} {
		file, err := unitFile(unit)
		if err != nil {
			return nil, err
		}
		if found == nil || !found.Packaged {
			w.Files = append(w.Files, file)
		}
		w.Units = append(w.Units, unit)
	}
	return w, nil
}

// unitFile is a systemd unit as this version of pgctl has it.
func unitFile(unit string) (host.File, error) {
	text, err := packaging.Files.ReadFile(unit)
	return host.File{Path: "/etc/systemd/system/" + unit, Mode: 0o644, Text: text, For: []string{unit}}, err
}

// certify adds a host's certificate, after its key: without the certificate both are issued again.
func certify(w *host.Wish, certificate, key []byte) {
	readers := []string{host.Daemon}
	w.Files = append(w.Files, host.File{Path: "/etc/pgctl/tls/host-key.pem", Mode: 0o600, Text: key, For: readers},
		host.File{Path: host.Certificate, Mode: 0o644, Text: certificate, For: readers})
}

func (i *installation) config(h provision.ListEntry) ([]byte, error) {
	c := hostConfig{
		Name: h.Name, DataCenter: h.DataCenter, Address: h.Address, DataDir: h.DataDir, Pools: h.Pools, PostgresPaths: host.PostgresPaths, Labels: h.Labels,
		Cluster: hostGroup{Server: i.server(h.Name), MayServe: h.Server, Join: i.addresses(gossipPort)},
	}
	for n, address := range i.addresses(raftPort) { // for agents, too: one that has an old gossip key finds the servers here
		c.Cluster.Servers = append(c.Cluster.Servers, i.Servers[n].Name+"="+address)
	}
	var text bytes.Buffer
	text.WriteString(upHeader)
	err := toml.NewEncoder(&text).Encode(c)
	return text.Bytes(), err
}
