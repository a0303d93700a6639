package identity

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/pki"
)

const (
	postgresCertTimeout = 2 * time.Second  // short, because starting an instance waits for it
	postgresCertRetry   = 10 * time.Second // while there is no certificate
	postgresRenewRetry  = time.Hour        // while there is one; it may only seem due because the clock is wrong
)

// PostgresTLS provides the TLS credentials of the host's PostgreSQL instances.
//
// A database superuser can read PostgreSQL's key, and must not be able to impersonate the host. PostgreSQL therefore
// has its own certificate, which is valid for the host's addresses but grants no access to pgctl. The key and the
// chain share one file so that they are replaced atomically.
type PostgresTLS struct {
	Config   config.Daemon
	Identity *pki.Identity
	Servers  *membership.Client
	Log      *slog.Logger

	mu          sync.Mutex
	lastAttempt time.Duration // time since boot of the last signing request; 0 if none
	lastError   error         // of that request

	verified chainCache
}

// Credentials returns the PEM-encoded certificate chain, key and CA for PostgreSQL. It requests a new certificate if
// the current one is missing, invalid or due for renewal. As long as none has been obtained, for example because the
// servers have no intermediate CA, it uses the one that was installed with the host, and fails if there is none.
func (p *PostgresTLS) Credentials() (cert, key, ca []byte, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	ca, err = os.ReadFile(p.Config.TLS.CA)
	if err != nil {
		return nil, nil, nil, err
	}

	path := filepath.Join(p.Config.DataDir, "postgres.pem")
	retry := postgresCertRetry
	cert, key = readBundle(path)
	current := p.validLeaf(cert)
	if current != nil && !p.isRetired(current) {
		retry = postgresRenewRetry
	}

	due := current == nil || p.isDue(current)
	if now := clock.SinceBoot(); due && (p.lastAttempt == 0 || now-p.lastAttempt > retry) {
		p.lastAttempt = now
		p.lastError = p.request(path, current)
		if p.lastError != nil {
			p.Log.Debug("failed to obtain a certificate for PostgreSQL", "error", p.lastError)
		}
		cert, key = readBundle(path)
	}

	if p.validLeaf(cert) == nil { // such as one that has expired unused
		if cert, installedKey, _, err := p.installed(ca); err == nil || key == nil {
			return cert, installedKey, ca, err
		}
	}
	return cert, key, ca, nil
}

// installed returns the credentials in [config.Daemon.PostgresCertificateFile].
func (p *PostgresTLS) installed(ca []byte) (_, _, _ []byte, err error) {
	path := p.Config.PostgresCertificateFile()
	cert, key := readBundle(path)
	leaf := p.validLeaf(cert)
	if leaf == nil {
		return nil, nil, nil, model.Errorf(model.CodeUnavailable,
			"PostgreSQL has no TLS certificate: %s holds none for %s, and no server has signed one: %v",
			path, p.Config.Address, p.lastError).
			WithHint("give the servers an intermediate CA with pgctl access key rotate ca")
	}

	hostKey := bytes.Equal(leaf.RawSubjectPublicKeyInfo, p.Identity.Leaf().RawSubjectPublicKeyInfo)
	if role, _ := pki.Subject(leaf); role != "" || hostKey {
		return nil, nil, nil, model.Errorf(model.CodeRefused,
			"%s holds credentials for pgctl itself, which a database superuser could read", path).
			WithHint("use a separate key, and a certificate without a pgctl:// URI")
	}
	return cert, key, ca, nil
}

// request has a server sign a new key and writes the result to path. current may be nil.
func (p *PostgresTLS) request(path string, current *x509.Certificate) error {
	ctx, cancel := context.WithTimeout(context.Background(), postgresCertTimeout)
	defer cancel()

	key, publicKey, err := pki.NewKeyForSigning()
	if err != nil {
		return err
	}
	var chain []byte
	if err := p.Servers.CallAny(ctx, methodPostgresCertificate, publicKey, &chain); err != nil {
		return err
	}
	if next := p.validLeaf(chain); current != nil && (next == nil || !p.improves(next, current)) {
		return nil
	}

	keyPEM, err := key.PEM()
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(keyPEM, chain...))
}

func (p *PostgresTLS) isRetired(c *x509.Certificate) bool {
	return p.Servers.Store.State().IsRevoked(pki.IssuerID(c))
}

func (p *PostgresTLS) isDue(c *x509.Certificate) bool {
	return p.isRetired(c) || !time.Now().Before(pki.ServingRenewAt(c))
}

// improves reports whether next is worth a reload. It is not if both expire with the same CA.
func (p *PostgresTLS) improves(next, current *x509.Certificate) bool {
	return next.NotAfter.After(current.NotAfter) || (p.isRetired(current) && !p.isRetired(next))
}

// validLeaf returns the first certificate of a PEM chain, or nil if it is untrusted or not for this host's address.
func (p *PostgresTLS) validLeaf(chain []byte) *x509.Certificate {
	if leaf := p.verified.leafOf(chain, time.Now()); leaf != nil {
		return leaf
	}

	block, _ := pem.Decode(chain)
	if block == nil || p.Identity.VerifyPEM(chain) != nil {
		return nil
	}
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil || leaf.VerifyHostname(p.Config.Address) != nil {
		return nil
	}

	p.verified.add(chain, leaf)
	return leaf
}

// leafOf returns the first certificate of a PEM chain, valid or not, or nil if there is none.
func (p *PostgresTLS) leafOf(chain []byte) *x509.Certificate {
	if leaf := p.verified.leafOf(chain, time.Now()); leaf != nil {
		return leaf
	}

	block, _ := pem.Decode(chain)
	if block == nil {
		return nil
	}
	leaf, _ := x509.ParseCertificate(block.Bytes) // nil if it is malformed
	return leaf
}

// readBundle reads a PEM file that holds a key followed by its chain. Both are nil if it is missing or malformed.
func readBundle(path string) (chain, key []byte) {
	data, err := os.ReadFile(path)
	block, rest := pem.Decode(data)
	if err != nil || block == nil || block.Type != "PRIVATE KEY" {
		return nil, nil
	}
	return rest, pem.EncodeToMemory(block)
}
