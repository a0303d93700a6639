package pki_test

import (
	"crypto/x509"
	"encoding/pem"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision/pki"
)

// generation is a root with its intermediate CA.
type generation struct {
	*testing.T
	root, hosts *pki.CA
}

func newGeneration(t *testing.T, root *pki.CA, err error) generation {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	g := generation{T: t, root: root}
	g.hosts, err = root.NewIntermediate(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// chains returns those of a host before and after its renewal, of an operator, and of PostgreSQL.
func (g generation) chains() map[string][]byte {
	request := pki.Request{Name: "db-1", Role: pki.Server, Addresses: []string{"127.0.0.1"}, Validity: time.Hour}
	host, hostErr := g.root.Issue(request, time.Now())
	request.Role = pki.Operator
	operator, operatorErr := g.root.Issue(request, time.Now())
	if hostErr != nil || operatorErr != nil {
		g.Fatal(hostErr, operatorErr)
	}

	key := host.Certificate.PublicKey
	renewed, renewErr := g.hosts.Renew(host.Certificate, key, time.Now())
	postgres, postgresErr := g.hosts.SignServingCertificate(host.Certificate, key, time.Now(), time.Hour)
	if renewErr != nil || postgresErr != nil {
		g.Fatal(renewErr, postgresErr)
	}
	return map[string][]byte{
		"host": pki.EncodeCertificate(host.Certificate.Raw), "operator": pki.EncodeCertificate(operator.Certificate.Raw),
		"renewed host": renewed, "postgres": postgres,
	}
}

// trusts returns the verdicts of Go, which pgctl uses, and of OpenSSL, which libpq and PostgreSQL use.
func (g generation) trusts(chain []byte) (inGo, inOpenSSL bool) {
	options := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	options.Roots.AddCert(g.root.Certificate)
	options.Intermediates.AppendCertsFromPEM(chain)
	block, _ := pem.Decode(chain)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		g.Fatal(err)
	}
	_, err = leaf.Verify(options)

	dir := g.TempDir()
	for name, text := range map[string][]byte{"root": pki.EncodeCertificate(g.root.Certificate.Raw), "chain": chain} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			g.Fatal(err)
		}
	}
	openssl := exec.Command("openssl", "verify", "-CAfile", "root", "-untrusted", "chain", "chain")
	openssl.Dir = dir
	return err == nil, openssl.Run() == nil
}

func TestSuccessorKeepsOnlyDatabaseClients(t *testing.T) {
	root, err := pki.NewCA("prod", time.Now())
	all := []generation{newGeneration(t, root, err)}
	for range 2 {
		root, err = root.Successor(time.Now())
		all = append(all, newGeneration(t, root, err))
	}

	for issuer, issuing := range all {
		for holder, chain := range issuing.chains() {
			for verifier, verifying := range all {
				if verifier < issuer && holder != "postgres" {
					continue // a lost installation verifies nothing
				}
				want := verifier == issuer || holder == "postgres"
				if inGo, inOpenSSL := verifying.trusts(chain); inGo != want || inOpenSSL != want {
					t.Errorf("%s of generation %d under root %d: Go says %t, and OpenSSL %t",
						holder, issuer, verifier, inGo, inOpenSSL)
				}
			}
		}
	}

	if _, err := root.Successor(root.Certificate.NotAfter); err == nil {
		t.Error("an expired root has a successor")
	}
}

// The constraint of the intermediate CA admits these subdomains.
func TestSubdomainsHaveNoRole(t *testing.T) {
	for domain, want := range map[string]pki.Role{
		"operator": pki.Operator, "server-abc": pki.Server, "operator.server": "", "operator-abc.server": "",
	} {
		c := &x509.Certificate{URIs: []*url.URL{{Scheme: "pgctl", Host: domain, Path: "/name"}}}
		if role, _ := pki.Subject(c); role != want {
			t.Errorf("%s has role %q, want %q", domain, role, want)
		}
	}
}
