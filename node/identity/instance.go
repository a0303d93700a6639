package identity

import (
	"context"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const (
	methodInstanceCertificate = "instance-certificate"
	instanceCertPause         = 100 * time.Millisecond
	instanceCertMaxRetry      = 2 * time.Minute // an installation may never get an intermediate CA
)

type instanceCertificateRequest struct {
	Instance  string `json:"instance"`
	PublicKey []byte `json:"publicKey"` // PKIX DER
}

// clusterNames returns the DNS names of all clusters.
func clusterNames(state *fsm.State) map[string]names.Names {
	assigned, _ := names.FromSettings(state.SettingValue).Assign(slices.Collect(state.Clusters()))
	return assigned
}

// aliases returns the names and addresses, other than those of its host, by which clients may reach an instance. They
// do not depend on its role, so neither a failover nor a cutover needs a new certificate.
func aliases(state *fsm.State, assigned map[string]names.Names, i model.Instance) []string {
	n := assigned[model.BaseName(i.Cluster)]
	all := n.All()
	if name := n.Instance(i.Name); name != "" {
		all = append(all, name)
	}
	c, _ := state.Cluster(model.BaseName(i.Cluster))
	for _, vip := range c.Status.VirtualIPs {
		all = append(all, vip.Address)
	}
	return all
}

func (i Issuer) serveInstanceCertificate(
	ctx context.Context, from string, r instanceCertificateRequest,
) ([]byte, error) {
	state := i.Store.State()
	instance, ok := state.Instance(r.Instance)
	if !ok || instance.Host != from {
		return nil, model.Errorf(model.CodeUnauthorized, "instance %.80s is not assigned to host %s", r.Instance, from)
	}

	ca, key, err := i.prepare(r.PublicKey)
	if err != nil {
		return nil, err
	}
	more := aliases(state, clusterNames(state), instance)
	return ca.SignServingCertificate(peer.CallerCertificate(ctx), key, time.Now(), pki.ServingValidity, more...)
}

// InstanceTLS gives each local instance a certificate that is also valid for its cluster's DNS names and virtual IPs.
// Each has its own key, because a superuser can read it and must not be able to impersonate another cluster.
//
// Certificates are requested in the background, so no start of PostgreSQL waits for one. Until it arrives, the instance
// uses that of Host.
type InstanceTLS struct {
	Host  *PostgresTLS
	Store *raftstore.Store

	Secrets     *secrets.Reader
	Peers       *peer.Client
	RecordEvent func(model.Event)

	expiries sync.Map // model.TLSExpiries by model.Incarnation
	assigned atomic.Pointer[assignedNames]
}

// assignedNames is the result of clusterNames for a version of its inputs.
type assignedNames struct {
	version uint64
	names   map[string]names.Names
}

// clusterNames is like the function, but reads all clusters only once for all instances.
func (t *InstanceTLS) clusterNames(state *fsm.State) map[string]names.Names {
	version := max(state.Changed(fsm.ClustersTopic), state.Changed(fsm.SettingsTopic))
	last := t.assigned.Load()
	if last == nil || last.version != version {
		last = &assignedNames{version, clusterNames(state)}
		t.assigned.Store(last)
	}
	return last.names
}

func (t *InstanceTLS) dir() string { return filepath.Join(t.Host.Config.DataDir, "certificates") }

func (t *InstanceTLS) path(i model.Incarnation) string {
	return filepath.Join(t.dir(), string(i)+".pem")
}

// issued returns the certificate chain from pgctl's CA, its key and the root.
func (t *InstanceTLS) issued(i model.Incarnation) (cert, key, ca []byte, err error) {
	cert, key = readBundle(t.path(i))
	if t.Host.validLeaf(cert) == nil {
		return t.Host.Credentials()
	}
	ca, err = os.ReadFile(t.Host.Config.TLS.CA)
	return cert, key, ca, err
}

// Controller returns the host controller that requests missing or outdated certificates. The zero key removes the files
// of former instances.
func (t *InstanceTLS) Controller() service.Controller {
	return service.Controller{
		Name:       "instance-certificates",
		Keys:       t.keys,
		Pause:      instanceCertPause,
		MaxBackoff: instanceCertMaxRetry,
		Topics: []fsm.Topic{
			fsm.HostTopic(t.Host.Config.Name), fsm.SettingsTopic, fsm.CertificatesTopic,
		},
		// A new DNS domain outdates all certificates, and the servers that sign them also decide failovers.
		Workers: 4,
		Reconcile: func(ctx context.Context, key service.Key) (time.Duration, error) {
			state := t.Store.State()
			if i, exists := state.Instance(key.Instance); exists {
				return postgresRenewRetry, t.ensure(ctx, i, aliases(state, t.clusterNames(state), i))
			}
			return postgresRenewRetry, t.removeUnused()
		},
	}
}

// keys uses no store index as a version. The host's topic changes with every step of a failover, which must not have to
// share the CPU with the verification of all certificates.
func (t *InstanceTLS) keys(state *fsm.State) service.Keys {
	assigned := t.clusterNames(state)
	keys := service.Keys{{}: 0}
	certificates := state.Changed(fsm.CertificatesTopic)
	for i := range state.InstancesOf(t.Host.Config.Name) {
		key := service.Key{Cluster: i.Cluster, Instance: i.Name}
		keys[key] = service.Version(i.Incarnation, aliases(state, assigned, i), certificates)
		keys[service.Key{}] += service.Version(i.Incarnation)
	}
	return keys
}

func (t *InstanceTLS) removeUnused() error {
	issued, _ := filepath.Glob(t.path("*")) // it fails only for a malformed pattern
	custom, err := filepath.Glob(t.customPath("*"))
	used := map[string]bool{} // read after the listing, so that it includes the instance of every new file
	for i := range t.Store.State().InstancesOf(t.Host.Config.Name) {
		used[t.path(i.Incarnation)] = true
		used[t.customPath(i.Incarnation)] = true
	}

	for key := range t.expiries.Range {
		if i, _ := key.(model.Incarnation); !used[t.path(i)] {
			t.expiries.Delete(i)
		}
	}
	for _, path := range slices.Concat(issued, custom) {
		if !used[path] {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}

func (t *InstanceTLS) write(path string, data []byte) error {
	if err := os.MkdirAll(t.dir(), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, data)
}

func covers(leaf *x509.Certificate, aliases []string) bool {
	return leaf != nil && !slices.ContainsFunc(aliases, func(name string) bool { return leaf.VerifyHostname(name) != nil })
}

// ensure requests a certificate for i unless it has a current one for all aliases.
func (t *InstanceTLS) ensure(ctx context.Context, i model.Instance, aliases []string) error {
	chain, _ := readBundle(t.path(i.Incarnation))
	current := t.Host.validLeaf(chain)
	if covers(current, aliases) && !t.Host.isDue(current) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, postgresCertTimeout)
	defer cancel()
	key, publicKey, err := pki.NewKeyForSigning()
	if err != nil {
		return err
	}
	request := instanceCertificateRequest{Instance: i.Name, PublicKey: publicKey}
	if err := t.Host.Servers.CallAny(ctx, methodInstanceCertificate, request, &chain); err != nil {
		return err
	}

	if err := t.Host.Identity.VerifyPEM(chain); err != nil { // for example, the root CA has name constraints
		return err
	}
	switch next := t.Host.validLeaf(chain); {
	case !covers(next, aliases):
		return errors.New("the server signed a certificate for other names")
	case t.Host.isRetired(next):
		return errStaleState
	case covers(current, aliases) && !t.Host.improves(next, current):
		return nil
	}

	keyPEM, err := key.PEM()
	if err != nil {
		return err
	}
	return t.write(t.path(i.Incarnation), append(keyPEM, chain...))
}
