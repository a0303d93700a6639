package identity

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/pki"
)

func TestCallerRoles(t *testing.T) {
	for role, want := range map[string]model.Role{
		"operator": model.Admin,
		"server":   model.Operator,
		"agent":    model.Operator,
		"client":   model.Viewer,
		"unknown":  "",
	} {
		c := &x509.Certificate{URIs: []*url.URL{{Scheme: "pgctl", Host: role, Path: "/x"}}}
		if caller, ok := new(Verifier).Caller(c); caller.Role != want || ok != (want != "") {
			t.Errorf("%s: got %+v, %v; want role %q", role, caller, ok, want)
		}
	}
}

func TestStoreAcceptsOnlyHosts(t *testing.T) {
	now, dir := time.Now(), t.TempDir()
	ca, err := pki.NewCA("test", now)
	if err != nil {
		t.Fatal(err)
	}
	if err := ca.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem")); err != nil {
		t.Fatal(err)
	}
	var v Verifier
	for _, role := range []pki.Role{pki.Server, pki.Agent, pki.Client, pki.Operator} {
		request := pki.Request{Name: "test", Role: role, Addresses: []string{"127.0.0.1"}, Validity: time.Hour}
		pair, err := ca.Issue(request, now)
		if err != nil {
			t.Fatal(err)
		}
		if v.id == nil {
			cert, key := filepath.Join(dir, "host.pem"), filepath.Join(dir, "host-key.pem")
			if err := pair.Save(cert, key); err != nil {
				t.Fatal(err)
			}
			if v.id, err = pki.Load(filepath.Join(dir, "ca.pem"), cert, key, now); err != nil {
				t.Fatal(err)
			}
		}
		err = v.VerifyStorePeer("", tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.Certificate}})
		if (err == nil) != role.IsHost() {
			t.Errorf("%s: %v", role, err)
		}
	}
}
