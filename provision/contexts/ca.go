package contexts

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

// TrustOptions selects how TrustCA establishes trust in a CA. The first field that is set decides.
type TrustOptions struct {
	File        string                     // path of the CA certificate, in PEM format
	Fingerprint string                     // expected SHA-256 fingerprint in hexadecimal; colons are ignored
	Confirm     func(question string) bool // asks the user to verify the fingerprint
}

// TrustCA returns the root CA certificate of the daemon at address (host:port). Unless it comes from opts.File, the
// certificate is fetched from the daemon, and a fingerprint that cannot be verified is a CodeUnauthorized error.
func TrustCA(ctx context.Context, address string, opts TrustOptions) (*x509.Certificate, error) {
	if opts.File != "" {
		return readCA(opts.File)
	}
	ca, err := fetchCA(ctx, address)
	if err != nil {
		return nil, err
	}

	got := pki.FingerprintPEM(pki.EncodeCertificate(ca.Raw))
	want := strings.ToLower(strings.ReplaceAll(opts.Fingerprint, ":", ""))
	question := fmt.Sprintf("The CA of %s is %s, SHA-256 %s. Trust it?", address, ca.Subject.CommonName, got)
	switch {
	case want == got:
		return ca, nil
	case want != "":
		return nil, model.Errorf(model.CodeUnauthorized, "the CA of %s has fingerprint %s", address, got).
			At("ca-fingerprint").WithHint("this is a different installation, or the connection is being intercepted")
	case opts.Confirm != nil && opts.Confirm(question):
		return ca, nil
	}
	return nil, model.Errorf(model.CodeUnauthorized, "the CA of %s is not trusted", address).
		WithHint("its fingerprint is %s; verify it and pass it with --ca-fingerprint, or use --ca FILE", got)
}

func readCA(path string) (*x509.Certificate, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, model.Invalid("ca", "cannot read the CA certificate: %w", err)
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, model.Invalid("ca", "%s contains no PEM certificate", path)
	}
	return x509.ParseCertificate(block.Bytes)
}

// fetchCA returns the self-signed root of a daemon's certificate chain. It checks only that the chain is valid for
// the address; the caller must decide whether to trust the root.
func fetchCA(ctx context.Context, address string) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	//nolint:gosec // there is no trusted root yet; the chain is verified below and the root by the caller
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot reach the daemon: %w", err).
			WithHint("check that pgctl is running at %s", address)
	}
	chain := conn.(*tls.Conn).ConnectionState().PeerCertificates
	if err := conn.Close(); err != nil {
		return nil, err
	}

	host, _, _ := net.SplitHostPort(address)
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	for _, c := range chain[1:] {
		roots := x509.NewCertPool()
		roots.AddCert(c)
		_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, DNSName: host})
		if err == nil && c.CheckSignatureFrom(c) == nil {
			return c, nil
		}
	}
	return nil, model.Errorf(model.CodeUnauthorized, "%s did not present the CA that signed its certificate", address).
		WithHint("check that it is a pgctl daemon, or use --ca FILE")
}
