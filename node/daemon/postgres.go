package daemon

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/pki"
)

// PostgreSQL has a key and a certificate of its own: its superusers can read them, and must not be able to speak for the host.
// They are good for the host's addresses, and open nothing. Where the servers have no authority there is only the host's own.
// Both are in one file, which is replaced whole.

const (
	certifyWithin = 2 * time.Second // a start waits for it
	certifyAgain  = 10 * time.Second
)

// postgresKey is what is known of the attempts to get them.
type postgresKey struct {
	mu    sync.Mutex
	tried time.Duration // when a server was asked last; 0: never
}

// postgresTLS is certificate, key and authority for the host's PostgreSQL servers.
func (d *daemon) postgresTLS() (cert, key, ca []byte, err error) {
	d.postgres.mu.Lock()
	defer d.postgres.mu.Unlock()
	if ca, err = os.ReadFile(d.config.TLS.CA); err != nil {
		return nil, nil, nil, err
	}
	path, again := filepath.Join(d.config.DataDir, "postgres.pem"), certifyAgain
	cert, key = readPair(path)
	if key != nil {
		again = time.Hour // nothing is urgent, and a clock may be wrong
	}
	if now := clock.SinceBoot(); !lasts(d.good(cert)) && (d.postgres.tried == 0 || now-d.postgres.tried > again) {
		d.postgres.tried = now
		ctx, cancel := context.WithTimeout(context.Background(), certifyWithin)
		err := d.certifyPostgres(ctx, path, d.good(cert))
		cancel()
		d.log.Debug("a certificate for PostgreSQL", "error", err)
		cert, key = readPair(path)
	}
	if key != nil {
		return cert, key, ca, nil
	}
	if cert, err = os.ReadFile(d.config.TLS.Cert); err == nil {
		key, err = os.ReadFile(d.config.TLS.Key)
	}
	return cert, key, ca, err
}

// readPair reads a key and the certificates behind it; nil when there is none.
func readPair(path string) (cert, key []byte) {
	text, err := os.ReadFile(path)
	block, rest := pem.Decode(text)
	if err != nil || block == nil || block.Type != "PRIVATE KEY" {
		return nil, nil
	}
	return rest, pem.EncodeToMemory(block)
}

// good is the first certificate of a chain; nil when that is no good for this host.
func (d *daemon) good(chain []byte) *x509.Certificate {
	block, _ := pem.Decode(chain)
	if block == nil || d.identity.VerifyPEM(chain) != nil {
		return nil
	}
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil || leaf.VerifyHostname(d.config.Address) != nil {
		return nil
	}
	return leaf
}

// lasts says whether a certificate need not be renewed yet.
func lasts(leaf *x509.Certificate) bool { return leaf != nil && time.Now().Before(pki.RenewAt(leaf)) }

// certifyPostgres has a server sign a new key. The certificate ends with the authority: what would last no longer than the one that
// is there is not worth that all servers read it.
func (d *daemon) certifyPostgres(ctx context.Context, path string, there *x509.Certificate) error {
	key, public, err := pki.NewKeyPair()
	if err != nil {
		return err
	}
	var chain []byte
	if err := d.askServer(ctx, "postgres-certificate", public, &chain); err != nil {
		return err
	}
	if next := d.good(chain); there != nil && (next == nil || !next.NotAfter.After(there.NotAfter)) {
		return nil
	}
	secret, err := key.PEM()
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(secret, chain...))
}

// servePostgresCertificate signs a certificate for PostgreSQL on the host that asks.
func (d *daemon) servePostgresCertificate(ctx context.Context, _ string, body json.RawMessage) (any, error) {
	authority, key, err := d.signing(body)
	if err != nil {
		return nil, err
	}
	return authority.SignServingCertificate(peer.CallerCertificate(ctx), key, time.Now())
}
