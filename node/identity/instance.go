package identity

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

const (
	methodInstanceCertificate = "instance-certificate"
	instanceCertMinRetry      = 100 * time.Millisecond // the first server asked may not know the instance yet
	instanceCertMaxRetry      = 30 * time.Second
)

type instanceCertificateRequest struct {
	Instance  string `json:"instance"`
	PublicKey []byte `json:"publicKey"` // PKIX DER
}

// clusterNames returns the DNS names of all clusters.
func clusterNames(state *raftstore.State) map[string]names.Names {
	assigned, _ := names.FromSettings(state.SettingValue).Assign(slices.Collect(state.Clusters()))
	return assigned
}

// aliases returns the names and addresses, other than those of its host, by which clients may reach an instance. They
// do not depend on its role, so a failover needs no new certificate.
func aliases(state *raftstore.State, n names.Names, i model.Instance) []string {
	all := n.All()
	if name := n.Instance(i.Name); name != "" {
		all = append(all, name)
	}
	c, _ := state.Cluster(i.Cluster)
	for _, vip := range c.VirtualIPs {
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
	more := aliases(state, clusterNames(state)[instance.Cluster], instance)
	return ca.SignServingCertificate(peer.CallerCertificate(ctx), key, time.Now(), more...)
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
	RecordEvent func(model.Event)

	// These are used only by RunCustom.
	warned    map[string]string                   // last warning by instance
	rollovers map[model.Incarnation]time.Duration // time of the last step of each change of CA in progress
}

func (t *InstanceTLS) dir() string { return filepath.Join(t.Host.Config.DataDir, "certificates") }

func (t *InstanceTLS) path(i model.Incarnation) string {
	return filepath.Join(t.dir(), string(i)+".pem")
}

// issued returns the certificate chain from pgctl's CA, its key and the root.
func (t *InstanceTLS) issued(i model.Incarnation) (cert, key, ca []byte, err error) {
	if cert, key = readBundle(t.path(i)); t.Host.validLeaf(cert) == nil {
		return t.Host.Credentials()
	}
	ca, err = os.ReadFile(t.Host.Config.TLS.CA)
	return cert, key, ca, err
}

// Run keeps the certificates up to date until ctx is canceled. The local state must have caught up.
func (t *InstanceTLS) Run(ctx context.Context) {
	var done map[model.Instance][]string // as of the last complete update
	var doneAt time.Duration
	for retry := instanceCertMinRetry; clock.Sleep(ctx, retry) == nil; {
		// The host's topic changes with every step of a failover, which must not have to share the CPU with the
		// verification of all certificates.
		state := t.Store.State()
		wanted := t.wanted(state)
		if !maps.EqualFunc(wanted, done, slices.Equal) || clock.SinceBoot()-doneAt >= postgresRenewRetry {
			if err := t.update(ctx, wanted); err != nil {
				if retry > time.Second && retry < instanceCertMaxRetry { // the cause may be permanent
					t.Host.Log.Warn("failed to obtain a certificate for a cluster's names; will retry", "error", err)
				}
				done, doneAt, retry = nil, 0, min(2*retry, instanceCertMaxRetry)
				continue
			}
			done, doneAt = wanted, clock.SinceBoot()
		}
		retry = instanceCertMinRetry
		waitCtx, cancel := context.WithTimeout(ctx, postgresRenewRetry)
		_, _ = t.Store.Wait(waitCtx, state.Index(), raftstore.HostTopic(t.Host.Config.Name), raftstore.SettingsTopic)
		cancel()
	}
}

// wanted returns the aliases of the local instances. Its keys have only a name and an incarnation.
func (t *InstanceTLS) wanted(state *raftstore.State) map[model.Instance][]string {
	assigned, wanted := clusterNames(state), map[model.Instance][]string{}
	for i := range state.InstancesOf(t.Host.Config.Name) {
		wanted[model.Instance{Name: i.Name, Incarnation: i.Incarnation}] = aliases(state, assigned[i.Cluster], i)
	}
	return wanted
}

// update requests the certificates that are missing or outdated, and removes those of former instances.
func (t *InstanceTLS) update(ctx context.Context, wanted map[model.Instance][]string) error {
	if err := os.MkdirAll(t.dir(), 0o700); err != nil {
		return err
	}
	used := map[string]bool{}
	var failed error
	for i, aliases := range wanted {
		used[t.path(i.Incarnation)] = true
		if err := t.ensure(ctx, i, aliases); err != nil {
			failed = fmt.Errorf("instance %s: %w", i.Name, err)
		}
	}
	files, err := filepath.Glob(filepath.Join(t.dir(), "*.pem"))
	for _, path := range files {
		if !used[path] {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return errors.Join(failed, err)
}

func covers(leaf *x509.Certificate, aliases []string) bool {
	return leaf != nil && !slices.ContainsFunc(aliases, func(name string) bool { return leaf.VerifyHostname(name) != nil })
}

// ensure requests a certificate for i unless it has a current one for all aliases.
func (t *InstanceTLS) ensure(ctx context.Context, i model.Instance, aliases []string) error {
	chain, _ := readBundle(t.path(i.Incarnation))
	current := t.Host.validLeaf(chain)
	if covers(current, aliases) && time.Now().Before(pki.RenewAt(current)) {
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
	case covers(current, aliases) && !next.NotAfter.After(current.NotAfter): // it expires with the same CA
		return nil
	}
	keyPEM, err := key.PEM()
	if err != nil {
		return err
	}
	return durable.WriteFile(t.path(i.Incarnation), append(keyPEM, chain...))
}
