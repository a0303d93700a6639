package identity

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

// A Raft server gets no more than any other host. The store's only server is db1.
func TestCallerRoles(t *testing.T) {
	var v Verifier
	v.SetStore(NewStore(t))
	for subject, want := range map[string]model.Role{
		"operator/x": model.Admin,
		"server/db1": model.Viewer,
		"agent/db1":  model.Viewer,
		"server/db2": model.Viewer,
		"agent/db2":  model.Viewer,
		"client/db1": model.Viewer,
		"unknown/x":  "",
	} {
		uri, err := url.Parse("pgctl://" + subject)
		check(t, err)
		caller, ok := v.Caller(&x509.Certificate{URIs: []*url.URL{uri}, NotAfter: time.Now().Add(time.Hour)})
		if caller.Role != want || ok != (want != "") {
			t.Errorf("%s: got %+v, %v; want role %q", subject, caller, ok, want)
		}
	}
}

func TestStoreAcceptsOnlyHosts(t *testing.T) {
	now := time.Now()
	dir := t.TempDir()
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
			cert := filepath.Join(dir, "host.pem")
			key := filepath.Join(dir, "host-key.pem")
			if err := pair.Save(cert, key); err != nil {
				t.Fatal(err)
			}
			v.id, err = pki.Load(filepath.Join(dir, "ca.pem"), cert, key, now)
			if err != nil {
				t.Fatal(err)
			}
		}
		err = v.VerifyStorePeer("", tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.Certificate}})
		if (err == nil) != role.IsHost() {
			t.Errorf("%s: %v", role, err)
		}
	}
}
