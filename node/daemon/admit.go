package daemon

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"strings"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// Admit signs the certificate of a new host. From its gossip key on it is like all others: if keys were rotated since, it
// fetches the present ones with that certificate.
func (a apiDaemon) Admit(ctx context.Context, n api.Newcomer) (out api.Admission, err error) {
	if !a.config.Cluster.Server {
		return out, model.Errorf(model.CodeUnavailable, "this daemon is an agent").WithHint("ask a server: pgctl servers")
	}
	state := a.store.State()
	if _, known := state.Host(n.Name); known {
		return out, model.Errorf(model.CodeConflict, "there is a host %s already", n.Name).At("name").
			WithHint("give this one another name; or, if that one is lost, `pgctl host drain` and `pgctl host remove` make its name free")
	}
	if !config.HostNamePattern.MatchString(n.Name) {
		return out, model.Errorf(model.CodeInvalid, "%q is no name of a host: 1 to 63 of a-z, 0-9 and -", n.Name).At("name")
	}
	if ip := net.ParseIP(n.Address); ip == nil || ip.IsUnspecified() {
		return out, model.Errorf(model.CodeInvalid, "%q is no IP address of a host", n.Address).At("address")
	}
	block, _ := pem.Decode([]byte(n.Key))
	if block == nil {
		return out, model.Errorf(model.CodeInvalid, "this is no key in PEM form").At("key")
	}
	key, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return out, model.Errorf(model.CodeInvalid, "this is no public key: %v", err).At("key")
	}
	authority, err := a.authority()
	if err != nil {
		return out, err
	}
	request := pki.Request{Name: n.Name, Role: pki.Agent, Addresses: []string{n.Address}, Validity: pki.HostCertificateValidity}
	certificate, err := authority.Sign(request, key, time.Now())
	if err == nil {
		_, err = a.store.Apply(ctx, raftstore.KnowCertificate{Host: n.Name, Fingerprint: pki.Fingerprint(certificate)})
	}
	if err != nil {
		return out, err
	}
	ours, err := os.ReadFile(a.config.TLS.CA)
	if err != nil {
		return out, err
	}
	gossip, err := os.ReadFile(a.config.Cluster.GossipKeyFile)
	if err != nil {
		return out, err
	}
	out.Certificate, out.CA, out.GossipKey = string(certificate), string(ours), strings.TrimSpace(string(gossip))
	for host := range state.Hosts() {
		if host.Server {
			out.Servers = append(out.Servers, api.HostAddress{Name: host.Name, Address: host.Address})
		}
	}
	return out, nil
}
