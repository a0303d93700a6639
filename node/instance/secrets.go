package instance

import (
	"context"
	"os"

	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/provision/postgres/roles"
)

// secretWriter gives PostgreSQL the replication password and its TLS certificate.
type secretWriter struct {
	env
	passwords func(ctx context.Context, cluster string) (map[string]string, error)
	tls       func() (cert, key, ca []byte, err error)

	loadedCert string // used only by reloadCertificate
}

// write writes the password and TLS files, creating the incarnation's directory if necessary.
func (w *secretWriter) write(ctx context.Context) (changed bool, err error) {
	var cert, key, ca []byte
	passwords, err := w.passwords(ctx, w.self.Cluster)
	if err == nil {
		cert, key, ca, err = w.tls()
	}
	if _, statErr := os.Stat(w.pg.Passfile()); err != nil && statErr == nil {
		w.log.Info("cannot fetch credentials; using the existing files", "error", err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return w.pg.WriteSecrets(control.Secrets{Password: passwords[config.ReplicationRole], Cert: cert, Key: key, CA: ca})
}

// reloadCertificate makes a running PostgreSQL use a renewed certificate. Calls must not overlap.
func (w *secretWriter) reloadCertificate(ctx context.Context) error {
	cert, _, _, err := w.tls()
	if err != nil || string(cert) == w.loadedCert {
		return nil // without a certificate from the host, PostgreSQL keeps the one that it has
	}
	changed, err := w.write(ctx)
	if err == nil && changed {
		err = w.pg.Reload(ctx)
	}
	if err == nil {
		w.loadedCert = string(cert)
	}
	return err
}

// ensureReplicationRole creates or repairs the role that standbys connect as. It commits locally, because no standby
// can acknowledge anything before the role exists.
func (w *secretWriter) ensureReplicationRole(ctx context.Context) error {
	passwords, err := w.passwords(ctx, w.self.Cluster)
	if err != nil {
		return err
	}
	conn, err := w.pg.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	if _, err = conn.Exec(ctx, "SET synchronous_commit = local"); err == nil {
		_, err = roles.EnsureReplication(ctx, conn, passwords[config.ReplicationRole])
	}
	if closeErr := conn.Close(ctx); err == nil {
		err = closeErr
	}
	return err
}
