package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Identity is the TLS identity of a process: its certificate and key, and the CAs it trusts.
type Identity struct {
	Name string
	Role Role
	// Revoked, if set, reports whether a peer's certificate has been revoked. It is called in every handshake
	// and must not block.
	Revoked func(*x509.Certificate) bool

	current atomic.Pointer[tls.Certificate] // Leaf is always set
	caCerts []*x509.Certificate
	roots   *x509.CertPool
}

// CACertificates returns the trusted root certificates. The caller must not modify them.
func (id *Identity) CACertificates() []*x509.Certificate { return id.caCerts }

// Leaf returns the certificate that is currently presented to peers.
func (id *Identity) Leaf() *x509.Certificate { return id.current.Load().Leaf }

// UseCertificateOf makes new connections present the certificate of next, which must have the same name.
func (id *Identity) UseCertificateOf(next *Identity) { id.current.Store(next.current.Load()) }

// Load reads an identity from PEM files. To report mistakes before the first connection, it checks that the
// certificate matches the key, has a role and chains to the CA. Certificates other than host certificates
// must also be valid at now. A failed check, or a missing or malformed file, is CodeInvalid and names the file.
func Load(caFile, certificateFile, keyFile string, now time.Time) (*Identity, error) {
	caCerts, err := readCertificates(caFile)
	if err != nil {
		return nil, err
	}
	chain, err := readCertificates(certificateFile)
	if err != nil {
		return nil, err
	}
	key, err := readKey(keyFile)
	if err != nil {
		return nil, err
	}
	leaf := chain[0]
	if err := checkKeyMatches(leaf, key, certificateFile, keyFile); err != nil {
		return nil, err
	}

	id := &Identity{caCerts: caCerts, roots: x509.NewCertPool()}
	for _, a := range caCerts {
		id.roots.AddCert(a)
	}
	presented := &tls.Certificate{PrivateKey: key, Leaf: leaf}
	for _, c := range chain {
		presented.Certificate = append(presented.Certificate, c.Raw)
	}
	id.current.Store(presented)

	id.Role, id.Name = Subject(leaf)
	if id.Role == "" {
		return nil, model.Errorf(model.CodeInvalid, "%s was not issued by pgctl: it has no role", certificateFile)
	}
	if err := checkIdentity(id, chain, caFile, certificateFile, now); err != nil {
		return nil, err
	}
	return id, nil
}

func checkIdentity(id *Identity, chain []*x509.Certificate, caFile, certificateFile string, now time.Time) error {
	err := id.verifyChain(chain, x509.VerifyOptions{
		CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})

	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, isUnknown := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case err == nil:
		return nil
	case isUnknown:
		return model.Errorf(model.CodeInvalid, "%s was not signed by the CA in %s", certificateFile, caFile).
			WithHint("both files must come from the same installation")
	case isInvalid && invalid.Reason == x509.Expired && now.Before(invalid.Cert.NotBefore):
		return model.Errorf(model.CodeInvalid, "the certificate in %s is valid only from %s",
			certificateFile, invalid.Cert.NotBefore.Format(time.RFC3339)).WithHint("check this machine's clock")
	case isInvalid && invalid.Reason == x509.Expired:
		return model.Errorf(model.CodeInvalid, "the certificate in %s expired on %s",
			certificateFile, invalid.Cert.NotAfter.Format(time.RFC3339)).WithHint("issue a new certificate")
	}
	return model.Errorf(model.CodeInvalid, "%s: %w", certificateFile, err)
}

// VerifyPEM checks that a PEM chain, leaf first, leads to a trusted CA. It does not check for revocation. It returns
// CodeInvalid if the chain is malformed or not trusted.
func (id *Identity) VerifyPEM(certificate []byte) error {
	chain, err := parseCertificates("the certificate", certificate)
	if err != nil {
		return err
	}
	options := x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if err := id.verifyChain(chain, options); err != nil {
		return model.Errorf(model.CodeInvalid, "certificate was not issued by this installation's CA: %w", err)
	}
	return nil
}

// ServerConfig returns the TLS configuration for a listener that requires client certificates, such as
// Raft's.
func (id *Identity) ServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion:       tls.VersionTLS13,
		ClientCAs:        id.roots,
		ClientAuth:       tls.RequireAnyClientCert,
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return id.current.Load(), nil },
		VerifyConnection: func(state tls.ConnectionState) error { return id.VerifyClient(state) },
	}
}

// APIConfig returns the TLS configuration for the REST API. A client certificate is optional, which allows
// token and anonymous access, but is always verified if presented. The served chain includes the CA
// certificate so that users can compare its fingerprint at first login.
func (id *Identity) APIConfig() *tls.Config {
	config := id.ServerConfig()
	config.ClientAuth = tls.RequestClientCert
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return nil
		}
		return id.VerifyClient(state)
	}

	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		presented := *id.current.Load()
		presented.Certificate = slices.Clone(presented.Certificate)
		for _, a := range id.caCerts {
			presented.Certificate = append(presented.Certificate, a.Raw)
		}
		return &presented, nil
	}
	return config
}

// ClientConfig returns the TLS configuration for connecting to the daemon at address, given without a port.
// It accepts only a host certificate of this installation that is valid for that address.
func (id *Identity) ClientConfig(address string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         address,
		RootCAs:            id.roots,
		InsecureSkipVerify: true, //nolint:gosec // replaced by VerifyHost, which does not depend on the wall clock
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return id.current.Load(), nil
		},
		VerifyConnection: func(state tls.ConnectionState) error { return id.VerifyHost(address, state) },
	}
}

// VerifyHost checks that the peer of an outgoing connection presented a trusted, unrevoked host certificate
// for address. It fails like VerifyClient, or with a plain error if the certificate is not a host's.
func (id *Identity) VerifyHost(address string, state tls.ConnectionState) error {
	chain := state.PeerCertificates
	if len(chain) == 0 || HostOf(chain[0]) == "" {
		return errors.New("the peer's certificate is not a pgctl host certificate")
	}
	return id.verifyPeer(chain, x509.VerifyOptions{
		DNSName: address, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
}

// VerifyClient checks that the certificate of an incoming connection is trusted and not revoked. The client
// must have presented one. It returns CodeUnauthorized for a revoked certificate, and the error of crypto/x509 for one
// that is not trusted; see Explain.
func (id *Identity) VerifyClient(state tls.ConnectionState) error {
	options := x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	return id.verifyPeer(state.PeerCertificates, options)
}

func (id *Identity) verifyPeer(chain []*x509.Certificate, options x509.VerifyOptions) error {
	if err := id.verifyChain(chain, options); err != nil {
		return err
	}
	if id.Revoked != nil && id.Revoked(chain[0]) {
		return model.Errorf(model.CodeUnauthorized, "the certificate of %s was revoked", chain[0].Subject.CommonName)
	}
	return nil
}

// verifyChain checks signatures, names and validity periods. A host certificate is accepted if its chain is
// valid at any point in time, because a wrong clock on one or all hosts must not partition them. Only
// revocation invalidates a host certificate.
func (id *Identity) verifyChain(chain []*x509.Certificate, options x509.VerifyOptions) error {
	options.Roots = id.roots
	options.Intermediates = x509.NewCertPool()
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(options)
	if err == nil || HostOf(chain[0]) == "" {
		return err
	}

	// If the validity periods in the chain overlap at all, the latest NotBefore lies in the overlap.
	for _, c := range slices.Concat(chain[:min(len(chain), 3)], id.caCerts) {
		options.CurrentTime = c.NotBefore
		if _, retryErr := chain[0].Verify(options); retryErr == nil {
			return nil
		}
	}
	return err
}

// alerts translates the TLS alerts with which a peer rejects the local certificate. "certificate required"
// can also mean a different CA, since clients may withhold a certificate that the peer would not accept.
var alerts = []struct{ text, message, hint string }{
	{
		"remote error: tls: unknown certificate authority", "the peer does not trust the local CA",
		"both sides must belong to the same installation",
	},
	{
		"remote error: tls: bad certificate", "the peer rejected the local certificate",
		"check that it belongs to the same installation and has not expired or been revoked",
	},
	{
		"remote error: tls: expired certificate", "the peer reports that the local certificate has expired",
		"issue a new certificate, or check the clocks",
	},
	{
		"remote error: tls: certificate required", "the peer requires a certificate issued by its CA",
		"configure a certificate and key from this installation",
	},
}

// Explain converts a certificate error from a TLS handshake into a *model.Error with a hint. It returns other
// errors unchanged.
func Explain(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return model.Errorf(model.CodeUnauthorized, "the peer's certificate was issued by a different CA").
			WithHint("both sides must belong to the same installation; compare their CA files")
	}
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		return model.Errorf(model.CodeUnauthorized, "the peer's certificate is valid only from %s to %s",
			e.Cert.NotBefore.Format(time.RFC3339), e.Cert.NotAfter.Format(time.RFC3339)).
			WithHint("issue a new certificate, or check the clocks")
	}
	if e, ok := errors.AsType[x509.HostnameError](err); ok {
		return model.Errorf(model.CodeUnauthorized, "the certificate of %s is not valid for address %s",
			e.Certificate.Subject.CommonName, e.Host).WithHint("reissue it for this address, or use one that it lists")
	}

	for _, a := range alerts {
		if strings.Contains(err.Error(), a.text) {
			return model.Errorf(model.CodeUnauthorized, "%s", a.message).WithHint("%s", a.hint)
		}
	}
	return err
}
