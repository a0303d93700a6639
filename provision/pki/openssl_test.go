package pki_test

import (
	"os/exec"
	"testing"

	"github.com/pgctl/pgctl/provision/pki"
)

// libpq verifies certificates with OpenSSL, which must accept the name constraints of the intermediate CA.
func TestOpenSSLAccepts(t *testing.T) {
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("openssl is not installed")
	}
	f := newFixture(t)
	ca := f.ca("ours")
	f.issue(ca, "db-1", pki.Server, 30*day)
	hosts, err := ca.NewIntermediate(f.now)
	if err != nil {
		t.Fatal(err)
	}
	f.renew(hosts, "db-1", f.now)
	out, err := exec.Command("openssl", "verify", "-purpose", "sslserver", "-verify_ip", "127.0.0.1",
		"-CAfile", f.file("ours.crt"), "-untrusted", f.file("db-1.crt"), f.file("db-1.crt")).CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
