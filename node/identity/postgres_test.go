package identity

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/gossip"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/pki"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// No server signs a certificate here, because the store lists no hosts.
func TestPostgresNeverGetsHostKey(t *testing.T) {
	now := time.Now()
	dir := t.TempDir()
	log := slog.New(slog.DiscardHandler)
	cfg := config.Daemon{Name: "db1", Address: "127.0.0.1", DataDir: t.TempDir(), TLS: config.TLS{
		CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "host.pem"), Key: filepath.Join(dir, "host-key.pem"),
	}}
	ca, err := pki.NewCA("test", now)
	check(t, err)
	request := pki.Request{Name: "db1", Role: pki.Agent, Addresses: []string{cfg.Address}, Validity: time.Hour}
	host, err := ca.Issue(request, now)
	check(t, err)
	check(t, ca.Save(cfg.TLS.CA, filepath.Join(dir, "ca-key.pem")), host.Save(cfg.TLS.Cert, cfg.TLS.Key))
	id, err := Load(cfg)
	check(t, err)
	members, err := gossip.Open(gossip.Config{
		Name: "db1", Bind: "127.0.0.1:0", Keys: [][]byte{make([]byte, gossip.KeySize)}, Log: log,
	})
	check(t, err)
	defer members.Close()
	p := &PostgresTLS{
		Config: cfg, Identity: id, Log: log, Servers: &membership.Client{Store: NewStore(t), Gossip: members},
	}
	if _, key, _, err := p.Credentials(); key != nil || model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("without a certificate: got a key of %d bytes and error %v", len(key), err)
	}

	hostCert, hostKey, err := host.PEM()
	check(t, err)
	sameKey, err := ca.SignServingCertificate(host.Certificate, host.Certificate.PublicKey, now, time.Hour)
	check(t, err)
	for name, cert := range map[string][]byte{"host certificate": hostCert, "host key": sameKey} {
		check(t, os.WriteFile(cfg.PostgresCertificateFile(), append(bytes.Clone(hostKey), cert...), 0o600))
		if _, key, _, err := p.Credentials(); key != nil || model.CodeOf(err) != model.CodeRefused {
			t.Errorf("with the %s installed: got a key of %d bytes and error %v", name, len(key), err)
		}
	}

	bundle, err := ca.IssueServingBundle(host.Certificate, now)
	check(t, err, os.WriteFile(cfg.PostgresCertificateFile(), bundle, 0o600))
	if cert, key, _, err := p.Credentials(); err != nil || !bytes.Equal(append(key, cert...), bundle) {
		t.Errorf("the installed certificate was not used: %v", err)
	}
}
