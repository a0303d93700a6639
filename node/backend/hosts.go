package backend

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore"
)

// hosts implements [server.HostWriter].
type hosts struct {
	config  config.Daemon
	store   *raftstore.Store
	secrets *identity.Secrets
}

func (h *hosts) DrainHost(ctx context.Context, name string, drained bool) (uint64, error) {
	return server.Commit(ctx, h.store, raftstore.DrainHost{Name: name, Drained: drained})
}

// RemoveHost removes a host without instances, revokes its certificates and rotates the gossip key.
func (h *hosts) RemoveHost(ctx context.Context, name string) (uint64, error) {
	return h.commitAndRotateKey(ctx, raftstore.RemoveHost{Name: name})
}

// ReplaceHost locks out the machine that previously had this host name: it revokes the certificates that precede the
// one with the given fingerprint and rotates the gossip key.
func (h *hosts) ReplaceHost(ctx context.Context, name, fingerprint string) (uint64, error) {
	return h.commitAndRotateKey(ctx, raftstore.RecordCertificate{Host: name, Fingerprint: fingerprint, Renewed: true})
}

func (h *hosts) commitAndRotateKey(ctx context.Context, command raftstore.Command) (uint64, error) {
	rotation, err := identity.NewKeyRotation(ctx, h.secrets)
	if err != nil {
		return 0, err
	}
	return server.Commit(ctx, h.store, command, rotation)
}

// Admit returns the credentials for a new host. The gossip key is the initial one; if it has been rotated since, the
// host fetches the current keys using its certificate.
func (h *hosts) Admit(ctx context.Context, request api.JoinRequest) (response api.JoinResponse, err error) {
	state := h.store.State()
	if _, exists := state.Host(request.Name); exists {
		return response, model.Errorf(model.CodeConflict, "host %s already exists", request.Name).At("name").
			WithHint("choose another name; if that host is lost, run `pgctl host drain` and `pgctl host remove` first")
	}
	key, err := parseJoinRequest(request)
	if err != nil {
		return response, err
	}
	certificate, err := identity.Issuer{Store: h.store}.SignNewHost(ctx, request.Name, request.Address, key)
	if err != nil {
		return response, err
	}
	ca, err := os.ReadFile(h.config.TLS.CA)
	if err != nil {
		return response, err
	}
	gossipKey, err := os.ReadFile(h.config.Cluster.GossipKeyFile)
	if err != nil {
		return response, err
	}
	response.Certificate, response.CA = string(certificate), string(ca)
	response.GossipKey = strings.TrimSpace(string(gossipKey))
	for host := range state.Hosts() {
		if host.Server {
			response.Servers = append(response.Servers, api.HostAddress{Name: host.Name, Address: host.Address})
		}
	}
	return response, nil
}

// parseJoinRequest validates a request and returns the new host's public key.
func parseJoinRequest(r api.JoinRequest) (crypto.PublicKey, error) {
	if !config.HostNamePattern.MatchString(r.Name) {
		return nil, model.Invalid("name",
			"%q is not a valid host name: use 1 to 63 lower-case letters, digits and hyphens", r.Name)
	}
	if ip := net.ParseIP(r.Address); ip == nil || ip.IsUnspecified() {
		return nil, model.Invalid("address", "%q is not a valid IP address for a host", r.Address)
	}
	block, _ := pem.Decode([]byte(r.Key))
	if block == nil {
		return nil, model.Invalid("key", "the public key is not PEM-encoded")
	}
	key, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, model.Invalid("key", "invalid public key: %v", err)
	}
	return key, nil
}
