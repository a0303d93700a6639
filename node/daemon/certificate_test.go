package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision/pki"
)

// TestOnlyHostsSpeakWithTheStore: it carries out whatever it is told. People and programs have the API, which asks who they are.
func TestOnlyHostsSpeakWithTheStore(t *testing.T) {
	now, dir := time.Now(), t.TempDir()
	ca, err := pki.NewCA("test", now)
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem")); err != nil {
		t.Fatal(err)
	}
	var d daemon
	for _, role := range []pki.Role{pki.Server, pki.Agent, pki.Client, pki.Operator} {
		pair, err := ca.Issue(pki.Request{Name: "somebody", Role: role, Addresses: []string{"127.0.0.1"}, Validity: time.Hour}, now)
		if err != nil {
			t.Fatal(err)
		}
		if d.identity == nil {
			cert, key := filepath.Join(dir, "host.pem"), filepath.Join(dir, "host-key.pem")
			if err := pair.Save(cert, key); err != nil {
				t.Fatal(err)
			}
			if d.identity, err = pki.Load(filepath.Join(dir, "ca.pem"), cert, key, now); err != nil {
				t.Fatal(err)
			}
		}
		err = d.judgePeer("", tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.Certificate}})
		if (err == nil) != role.Host() {
			t.Errorf("%s: %v", role, err)
		}
	}
}
