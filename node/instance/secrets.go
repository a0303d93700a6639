package instance

import (
	"context"
	"os"
	"sync/atomic"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// secretWriter gives PostgreSQL the replication password and its TLS certificate.
type secretWriter struct {
	env
	passwords func(ctx context.Context, cluster string) (map[string]string, error)
	tls       func(model.Incarnation) (cert, key, ca []byte, err error)

	replication atomic.Pointer[string] // the replication password, once fetched
	loadedCert  string                 // used only by reloadCertificate
}

// write writes the password and TLS files, creating the incarnation's directory if necessary.
func (w *secretWriter) write(ctx context.Context) error {
	var cert, key, ca []byte
	password, err := w.fetchReplicationPassword(ctx)
	if err == nil {
		cert, key, ca, err = w.tls(w.self.Incarnation)
	}
	if _, statErr := os.Stat(w.pg.Passfile()); err != nil && statErr == nil {
		w.log.Info("cannot fetch credentials; using the existing files", "error", err)
		return nil
	}
	if err == nil {
		_, err = w.pg.WriteSecrets(control.Secrets{Password: password, Cert: cert, Key: key, CA: ca})
	}
	return err
}

// reloadCertificate makes a running PostgreSQL use a renewed certificate. Calls must not overlap.
func (w *secretWriter) reloadCertificate(ctx context.Context) error {
	cert, key, ca, err := w.tls(w.self.Incarnation)
	if err != nil || string(cert) == w.loadedCert {
		return nil // without a certificate from the host, PostgreSQL keeps the one that it has
	}
	password, err := w.replicationPassword(ctx)
	if err != nil {
		return nil // no server is reachable; the next call tries again
	}
	changed, err := w.pg.WriteSecrets(control.Secrets{Password: password, Cert: cert, Key: key, CA: ca})
	if err == nil && changed {
		err = w.pg.Reload(ctx)
	}
	if err == nil {
		w.loadedCert = string(cert)
	}
	return err
}

// replicationPassword returns the password of config.ReplicationRole. It never changes, so a promotion need not wait
// for the store to get it.
func (w *secretWriter) replicationPassword(ctx context.Context) (string, error) {
	if known := w.replication.Load(); known != nil {
		return *known, nil
	}
	return w.fetchReplicationPassword(ctx)
}

func (w *secretWriter) fetchReplicationPassword(ctx context.Context) (string, error) {
	passwords, err := w.passwords(ctx, w.self.Cluster)
	if err != nil {
		return "", err
	}
	password := passwords[config.ReplicationRole]
	w.replication.Store(&password)
	return password, nil
}
