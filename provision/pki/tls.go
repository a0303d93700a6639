package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Identity is who a process is on the network: its certificate, and the authority it trusts.
type Identity struct {
	Name string
	Role Role
	// Barred, if set, says of a certificate that it opens nothing any more, whatever its dates are. It is asked at every
	// handshake, and must not block.
	Revoked func(*x509.Certificate) bool

	current atomic.Pointer[tls.Certificate] // with its Leaf
	caCerts []*x509.Certificate
	roots   *x509.CertPool
}

// Leaf is the certificate that is shown now.
func (id *Identity) Leaf() *x509.Certificate { return id.current.Load().Leaf }

// UseCertificateOf goes on with the certificate of another identity of the same name: new connections show it.
func (id *Identity) UseCertificateOf(next *Identity) { id.current.Store(next.current.Load()) }

// Load reads an identity from PEM files and checks everything that can be wrong with it before the
// first connection: a key of another certificate, another authority, validity at now, a missing role.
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
	if id.Role, id.Name = Subject(leaf); id.Role == "" {
		return nil, model.Errorf(model.CodeInvalid, "%s was not issued by pgctl: it states no role", certificateFile)
	}
	if err := checkIdentity(id, chain, caFile, certificateFile, now); err != nil {
		return nil, err
	}
	return id, nil
}

func checkIdentity(id *Identity, chain []*x509.Certificate, caFile, certificateFile string, now time.Time) error {
	err := id.verifyChain(chain, x509.VerifyOptions{CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, isUnknown := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case err == nil:
		return nil
	case isUnknown:
		return model.Errorf(model.CodeInvalid, "%s was not signed by the authority in %s", certificateFile, caFile).
			WithHint("both must come from one installation")
	case isInvalid && invalid.Reason == x509.Expired && now.Before(invalid.Cert.NotBefore):
		return model.Errorf(model.CodeInvalid, "the certificate in %s is valid only from %s",
			certificateFile, invalid.Cert.NotBefore.Format(time.RFC3339)).WithHint("check this machine's clock")
	case isInvalid && invalid.Reason == x509.Expired:
		return model.Errorf(model.CodeInvalid, "the certificate in %s expired on %s",
			certificateFile, invalid.Cert.NotAfter.Format(time.RFC3339)).WithHint("issue a new one")
	}
	return model.Errorf(model.CodeInvalid, "%s: %v", certificateFile, err)
}

// VerifyPEM checks that a certificate in PEM, with others behind it, leads to the authority that this installation trusts.
func (id *Identity) VerifyPEM(certificate []byte) error {
	chain, err := parseCertificates("the certificate", certificate)
	if err != nil {
		return err
	}
	if err := id.verifyChain(chain, x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
		return model.Errorf(model.CodeInvalid, "this certificate is not of the installation's authority: %v", err)
	}
	return nil
}

// ServerConfig is for what only holders of a certificate may talk to: Raft, daemon to daemon.
func (id *Identity) ServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ClientCAs: id.roots, ClientAuth: tls.RequireAnyClientCert,
		GetCertificate:   func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return id.current.Load(), nil },
		VerifyConnection: func(state tls.ConnectionState) error { return id.VerifyClient(state) },
	}
}

// APIConfig is for the REST API: a client's certificate is checked when there is one, so that others may come with a token
// or read what is public. Every certificate of a connection that comes about was checked. The authority's certificate is
// shown as well: who logs in for the first time compares its fingerprint.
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

// ClientConfig is for dialling a daemon at an address, without its port: it shows the certificate and accepts only hosts of
// the same installation, under this address.
func (id *Identity) ClientConfig(address string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: address, RootCAs: id.roots,
		InsecureSkipVerify:   true, // VerifyHost does it: crypto/tls would go by the wall clock
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return id.current.Load(), nil },
		VerifyConnection:     func(state tls.ConnectionState) error { return id.VerifyHost(address, state) },
	}
}

// VerifyHost checks the certificate of whom we dialled at an address: it must be a host's.
func (id *Identity) VerifyHost(address string, state tls.ConnectionState) error {
	chain := state.PeerCertificates
	if len(chain) == 0 || HostOf(chain[0]) == "" {
		return errors.New("the other side's certificate is not a pgctl host's")
	}
	return id.verifyPeer(chain, x509.VerifyOptions{DNSName: address, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
}

// VerifyClient checks the certificate of whoever dialled us.
func (id *Identity) VerifyClient(state tls.ConnectionState) error {
	return id.verifyPeer(state.PeerCertificates, x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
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

// verifyChain checks signatures, names and, for people, dates. A host's certificate counts if it ever did: a clock that somebody
// sets, on one host or on all, must not keep hosts from each other. What ends it is that it is barred.
func (id *Identity) verifyChain(chain []*x509.Certificate, options x509.VerifyOptions) error {
	options.Roots, options.Intermediates = id.roots, x509.NewCertPool()
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(options)
	if err == nil || HostOf(chain[0]) == "" {
		return err
	}
	// If there is a moment at which all certificates up to the root are valid, the latest beginning is one.
	for _, c := range slices.Concat(chain[:min(len(chain), 3)], id.caCerts) {
		options.CurrentTime = c.NotBefore
		if _, retryErr := chain[0].Verify(options); retryErr == nil {
			return nil
		}
	}
	return err
}

// alerts is what crypto/tls says when the other side refuses us. A certificate of another authority
// is not even shown: then, too, one is "required".
var alerts = []struct{ text, message, hint string }{
	{
		"remote error: tls: unknown certificate authority", "the other side does not know our authority",
		"both must belong to one installation",
	},
	{
		"remote error: tls: bad certificate", "the other side refused our certificate",
		"both must belong to one installation, and ours may have expired or been revoked",
	},
	{
		"remote error: tls: expired certificate", "the other side says that our certificate expired",
		"issue a new one, or check the clocks",
	},
	{
		"remote error: tls: certificate required", "the other side wants a certificate of its own authority",
		"give certificate and key of this installation in the configuration",
	},
}

// Explain turns what a failed TLS handshake says into an Error with a hint; other errors it returns as
// they are.
func Explain(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return model.Errorf(model.CodeUnauthorized, "the other side's certificate is of another authority").
			WithHint("both must belong to one installation: compare the authorities' files")
	}
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		return model.Errorf(model.CodeUnauthorized, "the other side's certificate is valid from %s to %s only",
			e.Cert.NotBefore.Format(time.RFC3339), e.Cert.NotAfter.Format(time.RFC3339)).
			WithHint("issue a new one, or check the clocks")
	}
	if e, ok := errors.AsType[x509.HostnameError](err); ok {
		return model.Errorf(model.CodeUnauthorized, "the certificate of %s is not for the address %s",
			e.Certificate.Subject.CommonName, e.Host).WithHint("issue it with this address, or use one of its own")
	}
	for _, a := range alerts {
		if strings.Contains(err.Error(), a.text) {
			return model.Errorf(model.CodeUnauthorized, "%s", a.message).WithHint("%s", a.hint)
		}
	}
	return err
}
