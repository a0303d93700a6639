package secrets_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
)

type issued struct {
	parsed    *x509.Certificate
	signer    crypto.Signer
	cert, key []byte
}

// issue returns a certificate for key, or for a new P-256 key. It is self-signed if parent is nil.
func issue(t *testing.T, name string, parent *issued, key crypto.Signer, validity time.Duration) *issued {
	if key == nil {
		key, _ = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	out := &issued{signer: key, parsed: &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(validity),
		IsCA: name != "leaf", BasicConstraintsValid: true,
	}}
	if parent == nil {
		parent = out
	}
	der, err := x509.CreateCertificate(rand.Reader, out.parsed, parent.parsed, key.Public(), parent.signer)
	if err != nil {
		t.Fatal(err)
	}
	out.parsed, _ = x509.ParseCertificate(der)
	keyDER, _ := x509.MarshalPKCS8PrivateKey(key)
	out.cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	out.key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	return out
}

func TestLoadCertificate(t *testing.T) {
	root := issue(t, "root", nil, nil, 9*time.Hour)
	middle := issue(t, "middle", root, nil, time.Hour)
	leaf := issue(t, "leaf", middle, nil, 5*time.Hour)
	self := issue(t, "leaf", nil, nil, time.Hour)
	expired := issue(t, "leaf", root, nil, -time.Minute)
	weakKey, _ := rsa.GenerateKey(rand.Reader, 1024) //nolint:gosec // it must be refused
	_, edKey, _ := ed25519.GenerateKey(nil)
	weak := issue(t, "leaf", root, weakKey, time.Hour)
	ed := issue(t, "leaf", root, edKey, time.Hour)
	chain := slices.Concat(leaf.cert, middle.cert)
	load := func(cert, key, ca []byte, caFile string) (secrets.Certificate, error) {
		read := func(secrets.Ref) (secrets.Data, error) {
			return secrets.Data{"tls.crt": cert, "tls.key": key, "ca.crt": ca}, nil
		}
		cluster := model.Cluster{Spec: model.ClusterSpec{TLS: model.TLS{SecretName: "tls", CAFile: caFile}}}
		return secrets.LoadCertificate(read, &cluster, time.Now())
	}
	got, err := load(leaf.cert, leaf.key, slices.Concat(root.cert, middle.cert), "")
	if err != nil || string(got.Chain) != string(chain) || string(got.Root) != string(root.cert) ||
		got.ClientCA != nil || !got.NotAfter.Equal(middle.parsed.NotAfter) {
		t.Errorf("got %+v, %v", got, err)
	}
	got, err = load(self.cert, self.key, nil, "")
	if err != nil || string(got.Root) != string(self.cert) {
		t.Errorf("self-signed: %v", err)
	}
	for _, c := range []struct {
		cert, key, ca []byte
		caFile, want  string
	}{
		{chain, leaf.key, nil, "", "add its root certificate as key ca.crt"},
		{chain, self.key, root.cert, "", "does not match"},
		{chain, nil, root.cert, "", "key tls.key is missing"},
		{chain, leaf.key, root.cert, "clients.crt", "key clients.crt is missing"},
		{expired.cert, expired.key, root.cert, "", "expired"},
		{weak.cert, weak.key, root.cert, "", "at least 2048 bits"},
		{ed.cert, ed.key, root.cert, "", "must use RSA"},
	} {
		if _, err := load(c.cert, c.key, c.ca, c.caFile); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}
