package hosts

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/packaging"
	"github.com/pgctl/pgctl/provision/pki"
)

// Daemon ports (see docs/reference/ports.md) and credential parameters.
const (
	apiPort       = 7432
	raftPort      = 7433
	gossipPort    = 7434
	discoveryPort = 7436
	validity      = 365 * 24 * time.Hour
	keySize       = 32
)

// units lists the systemd units enabled on every host.
var units = []string{"pgctl.service", "pgctl-guard.service"}

// DaemonPorts covers all ports of the pgctl daemon and none of PostgreSQL.
var DaemonPorts = Ports{First: apiPort, Last: discoveryPort}

// Operator holds the API addresses and the local paths of an operator's credentials.
type Operator struct {
	Addresses     []string // host:port of the servers; only they receive heartbeats
	CA, Cert, Key string
	Config        string // client configuration file that refers to the above
}

// Operator returns the settings for reaching the API from the client network.
func (l *Lab) Operator() Operator {
	o := Operator{
		CA:     l.originFile("ca.pem"),
		Cert:   l.originFile("operator.pem"),
		Key:    l.originFile("operator-key.pem"),
		Config: l.originFile("client.toml"),
	}
	for _, h := range l.Hosts() {
		if h.Server {
			o.Addresses = append(o.Addresses, h.endpoint(apiPort))
		}
	}
	return o
}

// RootCA returns the CA that has signed the lab's certificates. It fails for a bare lab, which has none.
func (l *Lab) RootCA() (*pki.CA, error) {
	return pki.LoadCA(l.originFile("ca.pem"), l.originFile("ca-key.pem"))
}

func (h Host) endpoint(port int) string { return fmt.Sprintf("%s:%d", h.Address, port) }

// configureLogin sets the host name and authorizes the lab's SSH key for root.
func (l *Lab) configureLogin(h Host) error {
	publicKey, err := os.ReadFile(l.file("ssh-key.pub"))
	if err != nil {
		return err
	}
	dir := filepath.Join(h.Root(), "root/.ssh")
	// The entry in /etc/hosts is for sudo, which resolves the host name.
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "authorized_keys"), publicKey, 0o600),
		os.WriteFile(filepath.Join(h.Root(), "etc/hostname"), []byte(h.Name+"\n"), 0o644),
		os.WriteFile(filepath.Join(h.Root(), "etc/hosts"), []byte("127.0.0.1 localhost "+h.Name+"\n"), 0o644))
}

// provision creates the CA and keys, and installs each host's certificate, configuration and units.
func (l *Lab) provision(now time.Time) error {
	ca, err := pki.NewCA(l.Name, now)
	if err != nil {
		return err
	}
	pair, err := ca.Issue(pki.Request{Name: l.Name, Role: pki.Operator, Validity: validity}, now)
	if err != nil {
		return err
	}

	o := l.Operator()
	if err := errors.Join(ca.Save(o.CA, l.file("ca-key.pem")), pair.Save(o.Cert, o.Key)); err != nil {
		return err
	}
	client := fmt.Sprintf("current = \"lab\"\n\n[contexts.lab]\naddresses = %s\nca = %q\ncert = %q\nkey = %q\n",
		tomlArray(o.Addresses), o.CA, o.Cert, o.Key)
	if err := os.WriteFile(o.Config, []byte(client), 0o600); err != nil {
		return err
	}

	gossip := make([]byte, keySize)
	_, _ = rand.Read(gossip) // documented never to fail
	secret, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}

	for _, h := range l.Hosts() {
		if err := l.provisionHost(h, ca, base64.StdEncoding.EncodeToString(gossip), secret.String(), now); err != nil {
			return fmt.Errorf("%s: %w", h.Name, err)
		}
	}
	return nil
}

func (l *Lab) provisionHost(h Host, ca *pki.CA, gossip, secret string, now time.Time) error {
	role := pki.Agent
	if h.Server {
		role = pki.Server
	}
	pair, err := ca.Issue(pki.Request{
		Name: h.Name, Role: role, Addresses: []string{h.Address.String()}, Validity: validity,
	}, now)
	if err != nil {
		return err
	}
	postgres, err := ca.IssueServingBundle(pair.Certificate, now)
	if err != nil {
		return err
	}
	caPEM, err := os.ReadFile(l.file("ca.pem"))
	if err != nil {
		return err
	}

	in := func(name string) string { return filepath.Join(h.Root(), name) }
	for _, dir := range []string{"etc/pgctl/tls", "etc/systemd/system/multi-user.target.wants"} {
		if err := os.MkdirAll(in(dir), 0o755); err != nil {
			return err
		}
	}

	write := func(name, text string, mode os.FileMode) error { return os.WriteFile(in(name), []byte(text), mode) }
	err = errors.Join(
		pair.Save(in("etc/pgctl/tls/host.pem"), in("etc/pgctl/tls/host-key.pem")),
		write("etc/pgctl/tls/ca.pem", string(caPEM), 0o644),
		write("etc/pgctl/tls/postgres.pem", string(postgres), 0o600),
		write("etc/pgctl/gossip.key", gossip+"\n", 0o600),
		write("etc/pgctl/pgctl.toml", l.config(h), 0o644),
	)

	for _, name := range units {
		unit, missing := packaging.Files.ReadFile(name)
		err = errors.Join(err, missing, write("etc/systemd/system/"+name, string(unit), 0o644),
			os.Symlink("/etc/systemd/system/"+name, in("etc/systemd/system/multi-user.target.wants/"+name)))
	}
	if h.Server {
		err = errors.Join(err, write("etc/pgctl/secret.key", secret+"\n", 0o600))
	}
	return err
}

// config returns the host's pgctl.toml.
func (l *Lab) config(h Host) string {
	var join, servers []string
	for _, other := range l.Hosts() {
		join = append(join, other.endpoint(gossipPort))
		if other.Server {
			servers = append(servers, other.Name+"="+other.endpoint(raftPort))
		}
	}

	return fmt.Sprintf("name = %q\ndata_center = %q\naddress = %q\n\n"+
		"[labels]\nrole = %q\n\n[listen]\ndiscovery = \":%d\"\n\n"+
		"[cluster]\nserver = %t\nservers = %s\njoin = %s\n",
		h.Name, h.DataCenter, h.Address, h.roleLabel(), discoveryPort, h.Server, tomlArray(servers), tomlArray(join))
}

// tomlArray formats values as a TOML array.
func tomlArray(values []string) string {
	quoted := make([]string, len(values))
	for i, v := range values {
		quoted[i] = fmt.Sprintf("%q", v)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// install copies the pgctl binary to the host. It takes effect when the daemon restarts.
func (h Host) install(binary string) error {
	target := filepath.Join(h.Root(), "usr/bin/pgctl")
	if err := copyFile(binary, target+".new"); err != nil {
		return err
	}
	return os.Rename(target+".new", target) // a running binary cannot be overwritten
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()

	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
