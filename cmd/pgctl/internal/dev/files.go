package dev

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"os"
	"time"

	"filippo.io/age"
	"github.com/BurntSushi/toml"

	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/pki"
)

const (
	apiPort         = 7432
	raftPort        = 7433
	gossipPort      = 7434
	heartbeatPort   = 7435
	discoveryPort   = 7436
	dnsPort         = 7453
	certValidity    = 365 * 24 * time.Hour
	renewBefore     = 30 * 24 * time.Hour // before a certificate expires
	gossipKeySize   = 32
	generatedHeader = "# Written by `pgctl dev up`.\n"
)

// certificate describes a key pair stored in base.pem and base-key.pem.
type certificate struct {
	pki.Request
	base string
}

func (p *Playground) certificates() []certificate {
	operator := pki.Request{Name: "dev", Role: pki.Operator, Validity: certValidity}
	all := []certificate{{operator, p.file("operator")}}
	for _, h := range p.Hosts() {
		role := pki.Agent
		if h.Server {
			role = pki.Server
		}
		r := pki.Request{Name: h.Name, Role: role, Addresses: []string{h.Address}, Validity: certValidity}
		all = append(all, certificate{r, h.Dir + "/host"})
	}
	return all
}

// writeFiles creates the CA, certificates, keys and daemon configurations. It overwrites the files of an
// interrupted run.
func (p *Playground) writeFiles(now time.Time) error {
	ca, err := pki.NewCA("pgctl dev", now)
	if err != nil {
		return err
	}

	for _, h := range p.Hosts() {
		for _, dir := range []string{h.Dir, h.dataDir(), h.socketDir()} {
			if err := makeDir(dir); err != nil {
				return err
			}
		}
	}

	if err := errors.Join(ca.Save(p.file("ca.pem"), p.file("ca-key.pem")), p.writeKeys()); err != nil {
		return err
	}
	for _, h := range p.Hosts() {
		if err := p.writeConfig(h); err != nil {
			return err
		}
	}
	return p.renewCertificates(now)
}

// renewCertificates issues the certificates that are missing or expire soon.
func (p *Playground) renewCertificates(now time.Time) error {
	ca, err := pki.LoadCA(p.file("ca.pem"), p.file("ca-key.pem"))
	if err != nil {
		return err
	}

	for _, c := range p.certificates() {
		id, err := pki.Load(p.file("ca.pem"), c.base+".pem", c.base+"-key.pem", now)
		if err == nil && id.Leaf().NotAfter.Sub(now) > renewBefore {
			continue
		}

		pair, err := ca.Issue(c.Request, now)
		if err != nil {
			return err
		}
		if err := pair.Save(c.base+".pem", c.base+"-key.pem"); err != nil {
			return err
		}
	}
	return nil
}

func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755) // override the umask: PostgreSQL may run as another user
}

// writeKeys generates the gossip key and the age key that encrypts passwords in the store. Each Raft server
// gets its own copy of the latter, because a daemon deletes the file when it stops being a server.
func (p *Playground) writeKeys() error {
	gossip := make([]byte, gossipKeySize)
	_, _ = rand.Read(gossip) // documented never to fail
	secret, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}

	err = os.WriteFile(p.file("gossip.key"), []byte(base64.StdEncoding.EncodeToString(gossip)+"\n"), 0o600)
	for _, h := range p.Hosts() {
		if h.Server {
			err = errors.Join(err, os.WriteFile(h.secretKeyFile(), []byte(secret.String()+"\n"), 0o600))
		}
	}
	return err
}

func (p *Playground) writeConfig(h Host) error {
	c := config.Default()
	c.Name = h.Name
	c.DataCenter = h.DataCenter
	c.Address = h.Address
	c.DataDir = h.dataDir()
	c.SocketDir = h.socketDir()
	c.Listen = config.Listen{
		API:       h.listen(apiPort),
		Raft:      h.listen(raftPort),
		Gossip:    h.listen(gossipPort),
		Heartbeat: h.listen(heartbeatPort),
		Discovery: h.listen(discoveryPort),
		DNS:       h.listen(dnsPort),
	}
	c.TLS = config.TLS{CA: p.file("ca.pem"), Cert: h.Dir + "/host.pem", Key: h.Dir + "/host-key.pem"}

	c.Cluster.GossipKeyFile = p.file("gossip.key")
	c.Cluster.SecretKeyFile = ""
	c.Cluster.Server = h.Server
	if h.Server {
		c.Cluster.SecretKeyFile = h.secretKeyFile()
	}
	for _, other := range p.Hosts() {
		c.Cluster.Join = append(c.Cluster.Join, other.listen(gossipPort))
		if other.Server {
			c.Cluster.Servers = append(c.Cluster.Servers, other.Name+"="+other.listen(raftPort))
		}
	}

	return writeTOML(h.configFile(), c)
}

func writeTOML(path string, cfg any) error {
	var text bytes.Buffer
	text.WriteString(generatedHeader)
	if err := toml.NewEncoder(&text).Encode(cfg); err != nil {
		return err
	}
	return os.WriteFile(path, text.Bytes(), 0o644)
}
