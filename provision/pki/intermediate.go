package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"hash/fnv"
	"net/url"
	"time"

	"github.com/pgctl/pgctl/model"
)

// NewIntermediate creates the intermediate CA with which servers sign host certificates. Name constraints
// limit it to the server and agent roles, so its key cannot be used to create operator or client
// certificates. It expires together with its parent. It returns CodeRefused if this CA may not sign intermediates.
func (a *CA) NewIntermediate(now time.Time) (*CA, error) {
	name := a.Certificate.Subject.CommonName
	if a.Certificate.MaxPathLenZero {
		return nil, model.Errorf(model.CodeRefused, "CA %s does not permit intermediate CAs", name).
			WithHint("run pgctl up once a year to renew host certificates")
	}

	pair, err := sign(&x509.Certificate{
		Subject: pkix.Name{
			CommonName: name + " hosts", Organization: []string{scheme}, SerialNumber: rand.Text(),
		},
		NotBefore:                   now.Add(-clockSkew),
		NotAfter:                    a.Certificate.NotAfter,
		KeyUsage:                    x509.KeyUsageCertSign,
		BasicConstraintsValid:       true,
		IsCA:                        true,
		MaxPathLenZero:              true,
		PermittedURIDomains:         domainsOf(generationOf(a.Certificate), Server, Agent),
		PermittedDNSDomainsCritical: true,
	}, a)
	if err != nil {
		return nil, err
	}
	return &CA{KeyPair: *pair}, nil
}

// HasSigned reports whether the first certificate in a PEM chain was signed directly by this CA.
func (a *CA) HasSigned(certificate []byte) bool {
	found, err := parseCertificates("", certificate)
	return err == nil && found[0].CheckSignatureFrom(a.Certificate) == nil
}

// Renew signs a host certificate for a new key, with the name, role, addresses and validity period of the
// presented one. It returns a PEM chain: the new certificate followed by this CA's. It fails with CodeUnauthorized if
// presented is not a host's, and with CodeInvalid if it cannot certify the key.
func (a *CA) Renew(presented *x509.Certificate, key crypto.PublicKey, now time.Time) ([]byte, error) {
	next, err := a.renewalTemplate(presented, now)
	if err != nil {
		return nil, err
	}
	return a.signChain(next, key)
}

// SignServingCertificate signs a certificate for a TLS service on a host, such as PostgreSQL, and returns a
// PEM chain as Renew does. The certificate is valid for the host's addresses and for aliases, which are DNS names or IP
// addresses. It has no role, so it grants no access to pgctl. It fails like Renew.
func (a *CA) SignServingCertificate(
	host *x509.Certificate, key crypto.PublicKey, now time.Time, validity time.Duration, aliases ...string,
) ([]byte, error) {
	next, err := a.renewalTemplate(host, now)
	if err != nil {
		return nil, err
	}

	addAddresses(next, aliases)
	next.Subject.Organization = []string{scheme} // with no URI, this tells API clients that it is not a daemon
	next.URIs = nil
	next.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}

	// Standbys do check the validity period. It begins with the CA's, so that a clock that is behind breaks nothing.
	if end := next.NotBefore.Add(clockSkew + validity); end.Before(a.Certificate.NotAfter) {
		next.NotAfter = end
	} else {
		next.NotAfter = a.Certificate.NotAfter
	}
	next.NotBefore = a.Certificate.NotBefore
	return a.signChain(next, key)
}

// ServingValidity is the lifetime of PostgreSQL's certificates. A superuser can read the key, and its names and
// addresses may pass to others. It is renewed after a third, which leaves 20 days for outages and wrong clocks.
const ServingValidity = 30 * 24 * time.Hour

// ServingRenewAt returns the time at which a certificate for PostgreSQL is due for renewal.
func ServingRenewAt(c *x509.Certificate) time.Time { return c.NotAfter.Add(-ServingValidity * 2 / 3) }

// ServingExpiryOf returns the end of a certificate for PostgreSQL. Its notice begins ten days after [ServingRenewAt].
func ServingExpiryOf(c *x509.Certificate) model.Expiration {
	return model.ExpirationWithNotice(c.NotAfter, ServingValidity/3)
}

// IssueServingBundle is like SignServingCertificate, but generates the key. It returns the key followed by the chain,
// in PEM. No server renews it, so it lasts as long as a host's certificate. It returns CodeUnauthorized if host is not
// a host certificate.
func (a *CA) IssueServingBundle(host *x509.Certificate, now time.Time) ([]byte, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	chain, err := a.SignServingCertificate(host, key.Public(), now, HostCertificateValidity)
	if err != nil {
		return nil, err
	}
	keyPEM, err := key.PEM()
	return append(keyPEM, chain...), err
}

// renewalTemplate returns the template for the successor of a host certificate.
func (a *CA) renewalTemplate(presented *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	role, name := Subject(presented)
	if !role.IsHost() {
		return nil, model.Errorf(model.CodeUnauthorized, "only host certificates can be renewed")
	}

	// Tolerate a wrong clock: a certificate dated outside the CA's validity period would never be valid.
	if now.Before(a.Certificate.NotBefore) || !now.Before(a.Certificate.NotAfter) {
		now = a.Certificate.NotBefore.Add(clockSkew)
	}
	next := &x509.Certificate{
		Subject:     presented.Subject,
		URIs:        []*url.URL{a.uriOf(role, name)},
		DNSNames:    presented.DNSNames,
		IPAddresses: presented.IPAddresses,
		KeyUsage:    presented.KeyUsage,
		ExtKeyUsage: presented.ExtKeyUsage,
		NotBefore:   now.Add(-clockSkew),
		NotAfter:    now.Add(validityPeriod(presented)),
	}
	if next.NotAfter.After(a.Certificate.NotAfter) {
		next.NotAfter = a.Certificate.NotAfter
	}
	return next, nil
}

// Sign is like Issue, but certifies an existing public key. It returns a PEM chain as Renew does. A key that it cannot
// certify is CodeInvalid too.
func (a *CA) Sign(r Request, key crypto.PublicKey, now time.Time) ([]byte, error) {
	template, err := a.template(r, now)
	if err != nil {
		return nil, err
	}
	return a.signChain(template, key)
}

func (a *CA) signChain(template *x509.Certificate, key crypto.PublicKey) ([]byte, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, a.Certificate, key, a.key)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot sign a certificate for this key: %w", err)
	}
	return append(EncodeCertificate(der), EncodeCertificate(a.Certificate.Raw)...), nil
}

// validityPeriod returns the validity that was requested for c, without the allowance for clock skew.
func validityPeriod(c *x509.Certificate) time.Duration {
	return max(c.NotAfter.Sub(c.NotBefore)-clockSkew, time.Second)
}

// ExpiryOf returns the end of a host certificate. Its notice begins after [RenewAt].
func ExpiryOf(c *x509.Certificate) model.Expiration {
	return model.NewExpiration(c.NotAfter.Add(-validityPeriod(c)), c.NotAfter)
}

// RenewAt returns the time at which c is due for renewal, between 2/3 and 5/6 of its validity period. The
// offset is derived from a hash of the certificate, so that hosts do not all renew at once.
func RenewAt(c *x509.Certificate) time.Time {
	sum := fnv.New32a()
	_, _ = sum.Write(c.Raw)
	third := validityPeriod(c) / 3
	return c.NotAfter.Add(-third + third/2*time.Duration(sum.Sum32()%1000)/1000)
}
