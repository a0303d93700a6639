package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"hash/fnv"
	"net/url"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Delegate makes an authority for the servers to renew hosts' certificates with. By its constraints it signs for hosts
// only, whoever has its key; people's certificates stay with the authority itself. It ends with that.
func (a *CA) Delegate(now time.Time) (*CA, error) {
	if a.Certificate.MaxPathLenZero {
		return nil, model.Errorf(model.CodeRefused, "the authority %s may not have others below it", a.Certificate.Subject.CommonName).
			WithHint("hosts' certificates are renewed by pgctl up, once a year")
	}
	pair, err := sign(&x509.Certificate{
		Subject:               pkix.Name{CommonName: a.Certificate.Subject.CommonName + " hosts", Organization: []string{scheme}},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              a.Certificate.NotAfter,
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
		PermittedURIDomains: []string{string(Server), string(Agent)}, PermittedDNSDomainsCritical: true,
	}, a)
	if err != nil {
		return nil, err
	}
	return &CA{Pair: *pair}, nil
}

// Signed says whether a certificate in PEM is signed by this authority.
func (a *CA) Signed(certificate []byte) bool {
	found, err := parseCertificates("", certificate)
	return err == nil && found[0].CheckSignatureFrom(a.Certificate) == nil
}

// Renew signs a host's next certificate, in PEM with this authority's own behind it: of the same name, role, addresses and
// length as the one that the host has shown, for a new key.
func (a *CA) Renew(presented *x509.Certificate, key crypto.PublicKey, now time.Time) ([]byte, error) {
	next, err := a.renewalTemplate(presented, now)
	if err != nil {
		return nil, err
	}
	return a.signChain(next, key)
}

// SignServingCertificate signs a certificate for a server program on a host, in PEM as Renew does. Clients that look for the host's addresses
// accept it, and it opens nothing.
func (a *CA) SignServingCertificate(host *x509.Certificate, key crypto.PublicKey, now time.Time) ([]byte, error) {
	next, err := a.renewalTemplate(host, now)
	if err != nil {
		return nil, err
	}
	next.URIs, next.ExtKeyUsage = nil, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	next.NotBefore, next.NotAfter = a.Certificate.NotBefore, a.Certificate.NotAfter // members check dates: no clock is to part them
	return a.signChain(next, key)
}

// renewalTemplate is a host's next certificate, without a key.
func (a *CA) renewalTemplate(presented *x509.Certificate, now time.Time) (*x509.Certificate, error) {
	role, name := Subject(presented)
	if !role.Host() {
		return nil, model.Errorf(model.CodeUnauthorized, "only hosts' certificates are renewed")
	}
	// A clock that jumped: what is issued outside of the authority's own time would never be valid.
	if now.Before(a.Certificate.NotBefore) || !now.Before(a.Certificate.NotAfter) {
		now = a.Certificate.NotBefore.Add(clockSkew)
	}
	next := &x509.Certificate{
		Subject: presented.Subject, URIs: []*url.URL{{Scheme: scheme, Host: string(role), Path: "/" + name}},
		DNSNames: presented.DNSNames, IPAddresses: presented.IPAddresses, KeyUsage: presented.KeyUsage, ExtKeyUsage: presented.ExtKeyUsage,
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(validityPeriod(presented)),
	}
	if next.NotAfter.After(a.Certificate.NotAfter) {
		next.NotAfter = a.Certificate.NotAfter
	}
	return next, nil
}

// Sign signs a certificate for a new host's key, in PEM with this authority's own behind it.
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
		return nil, model.Errorf(model.CodeInvalid, "no certificate can be made for this key: %v", err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der})
	return append(text, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: a.Certificate.Raw})...), nil
}

// validityPeriod is how long a certificate was issued for.
func validityPeriod(c *x509.Certificate) time.Duration {
	return max(c.NotAfter.Sub(c.NotBefore)-clockSkew, time.Second)
}

// RenewAt is when a certificate is to be renewed: in the first half of its last third, at another moment for each
// certificate, so that the hosts of an installation do not all come at once.
func RenewAt(c *x509.Certificate) time.Time {
	sum := fnv.New32a()
	_, _ = sum.Write(c.Raw)
	third := validityPeriod(c) / 3
	return c.NotAfter.Add(-third + third/2*time.Duration(sum.Sum32()%1000)/1000)
}
