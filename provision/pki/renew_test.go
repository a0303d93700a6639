package pki_test

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision/pki"
)

// renew replaces a host's certificate with one signed by issuer and returns the reloaded identity.
func (f fixture) renew(issuer *pki.CA, name string, now time.Time) *pki.Identity {
	f.t.Helper()
	old := f.mustLoad("ours", name)
	key, err := pki.NewKey()
	if err != nil {
		f.t.Fatal(err)
	}
	chain, err := issuer.Renew(old.Leaf(), key.Public(), now)
	if err == nil {
		err = key.Replace(chain, f.file(name+".crt"), f.file(name+".key"))
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return f.mustLoad("ours", name)
}

// The intermediate CA renews and signs host certificates, but cannot create operator certificates.
func TestIntermediateCA(t *testing.T) {
	f := newFixture(t)
	ca := f.ca("ours")
	f.issue(ca, "db-1", pki.Server, 30*day)
	f.issue(ca, "db-2", pki.Agent, 30*day)
	f.issue(ca, "alice", pki.Operator, 30*day)
	hosts, err := ca.NewIntermediate(f.now)
	if err != nil {
		t.Fatal(err)
	}
	old := f.mustLoad("ours", "db-2").Leaf()
	agent := f.renew(hosts, "db-2", f.now.Add(25*day))
	if next := agent.Leaf(); agent.Name != "db-2" || agent.Role != pki.Agent ||
		!next.NotAfter.Equal(f.now.Add(55*day).Truncate(time.Second)) ||
		next.VerifyHostname("127.0.0.1") != nil || next.PublicKey.(*ecdsa.PublicKey).Equal(old.PublicKey) {
		t.Errorf("%s %s until %s", agent.Role, agent.Name, next.NotAfter)
	}
	server := f.mustLoad("ours", "db-1").ServerConfig()
	if _, err1, err2 := handshake(t, server, agent.ClientConfig("127.0.0.1")); err1 != nil || err2 != nil {
		t.Errorf("a renewed certificate is refused: %v, %v", err1, err2)
	}
	if _, err := hosts.Renew(f.mustLoad("ours", "alice").Leaf(), agent.Leaf().PublicKey, f.now); err == nil {
		t.Error("an operator certificate was renewed")
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	served, err := hosts.SignServingCertificate(agent.Leaf(), key.Public(), f.now, day/2)
	if err != nil || agent.VerifyPEM(served) != nil {
		t.Fatalf("serving certificate: %v, %v", err, agent.VerifyPEM(served))
	}
	block, _ := pem.Decode(served)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil || leaf.VerifyHostname("127.0.0.1") != nil || pki.HostOf(leaf) != "" ||
		agent.VerifyClient(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}) == nil {
		t.Errorf("a serving certificate must be valid for the address and grant no access: %v", err)
	}
	if want := f.now.Add(day / 2); leaf.NotAfter.Sub(want).Abs() > time.Second {
		t.Errorf("the serving certificate expires at %s, want %s", leaf.NotAfter, want)
	}
	newHost := pki.Request{Name: "db-3", Role: pki.Agent, Addresses: []string{"127.0.0.1"}, Validity: day}
	chain, err := hosts.Sign(newHost, key.Public(), f.now)
	if err == nil {
		err = key.Replace(chain, f.file("db-3.crt"), f.file("db-3.key"))
	}
	if err != nil {
		t.Fatal(err)
	}
	client := f.mustLoad("ours", "db-3").ClientConfig("127.0.0.1")
	if _, err1, err2 := handshake(t, server, client); err1 != nil || err2 != nil {
		t.Errorf("a new host's certificate is refused: %v, %v", err1, err2)
	}
	forged, err := hosts.Issue(pki.Request{Name: "mallory", Role: pki.Operator, Validity: day}, f.now)
	if err != nil {
		t.Fatal(err)
	}
	intermediates := x509.NewCertPool()
	intermediates.AddCert(hosts.Certificate)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate)
	_, err = forged.Certificate.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if err == nil || !strings.Contains(err.Error(), "not permitted") {
		t.Errorf("operator certificate from the intermediate CA: got %v, want a name constraint violation", err)
	}
	request := pki.Request{Name: "db-2", Role: pki.Agent, Addresses: []string{"127.0.0.1"}}
	if text, err := os.ReadFile(f.file("db-2.crt")); err != nil || !ca.HasIssued(text, request, f.now.Add(40*day)) {
		t.Errorf("the root CA does not recognize the renewed certificate: %v", err)
	}
}

// Hosts accept each other even if their clocks, or the issuer's, are off by years. Operator certificates do
// expire.
func TestHostCertificatesIgnoreClock(t *testing.T) {
	f := newFixture(t)
	ca := f.ca("ours")
	hosts, err := ca.NewIntermediate(f.now)
	if err != nil {
		t.Fatal(err)
	}
	for name, at := range map[string]time.Time{
		"past": f.now.Add(-20 * 365 * day), "now": f.now,
		"soon": f.now.Add(300 * day), "2040": f.now.Add(14 * 365 * day),
	} {
		f.issue(ca, name, pki.Agent, 30*day)
		f.renew(hosts, name, at)
	}
	f.issue(ca, "late", pki.Agent, time.Nanosecond) // already expired
	names := []string{"past", "now", "soon", "2040", "late"}
	for _, from := range names {
		for _, to := range names {
			server := f.mustLoad("ours", to).ServerConfig()
			client := f.mustLoad("ours", from).ClientConfig("127.0.0.1")
			if _, err1, err2 := handshake(t, server, client); err1 != nil || err2 != nil {
				t.Errorf("%s to %s: %v, %v", from, to, err1, err2)
			}
		}
	}
	f.issue(ca, "alice", pki.Operator, 2*time.Second)
	alice := f.mustLoad("ours", "alice")
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		_, err, _ := handshake(t, f.mustLoad("ours", "now").APIConfig(), alice.ClientConfig("127.0.0.1"))
		if err != nil {
			return
		}
	}
	t.Error("an operator's certificate does not expire")
}

func TestRevokedCertificateIsRejected(t *testing.T) {
	f := newFixture(t)
	ca := f.ca("ours")
	f.issue(ca, "db-1", pki.Server, 30*day)
	f.issue(ca, "gone", pki.Agent, 30*day)
	host := f.mustLoad("ours", "db-1")
	gone := f.mustLoad("ours", "gone")
	host.Revoked = func(c *x509.Certificate) bool { return c.Equal(gone.Leaf()) }
	_, err, _ := handshake(t, host.ServerConfig(), gone.ClientConfig("127.0.0.1"))
	if err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("incoming connection: got %v, want a revocation error", err)
	}
	if _, err, _ := handshake(t, host.APIConfig(), gone.ClientConfig("127.0.0.1")); err == nil {
		t.Error("the API accepted a revoked certificate")
	}
	_, _, err = handshake(t, gone.ServerConfig(), host.ClientConfig("127.0.0.1"))
	if err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("outgoing connection: got %v, want a revocation error", err)
	}
}

func TestInterruptedReplacement(t *testing.T) {
	f := newFixture(t)
	ca := f.ca("ours")
	f.issue(ca, "db-1", pki.Server, 30*day)
	hosts, err := ca.NewIntermediate(f.now)
	if err != nil {
		t.Fatal(err)
	}
	oldCertificate, err := os.ReadFile(f.file("db-1.crt"))
	if err != nil {
		t.Fatal(err)
	}
	f.renew(hosts, "db-1", f.now)
	next, err := os.ReadFile(f.file("db-1.crt"))
	if err != nil {
		t.Fatal(err)
	}
	// Simulate a crash after the new key was installed.
	for path, text := range map[string][]byte{"db-1.crt": oldCertificate, "db-1.crt.next": next} {
		if err := os.WriteFile(f.file(path), text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := f.load("ours", "db-1", f.now); err == nil {
		t.Fatal("the old certificate unexpectedly matches the new key")
	}
	if err := pki.FinishReplacing(f.file("db-1.crt"), f.file("db-1.key")); err != nil {
		t.Fatal(err)
	}
	f.mustLoad("ours", "db-1")
	if err := pki.FinishReplacing(f.file("db-1.crt"), f.file("db-1.key")); err != nil {
		t.Errorf("with nothing to finish: %v", err)
	}
}

// Renewal times are spread between 2/3 and 5/6 of the validity period.
func TestRenewalTime(t *testing.T) {
	f := newFixture(t)
	ca := f.ca("ours")
	moments := map[time.Time]bool{}
	for range 20 {
		f.issue(ca, "db-1", pki.Server, 30*day)
		at := pki.RenewAt(f.mustLoad("ours", "db-1").Leaf())
		if at.Before(f.now.Add(20*day-time.Minute)) || at.After(f.now.Add(25*day)) {
			t.Fatalf("after %s", at.Sub(f.now))
		}
		moments[at] = true
	}
	if len(moments) < 15 {
		t.Errorf("only %d distinct renewal times for 20 certificates", len(moments))
	}
}
