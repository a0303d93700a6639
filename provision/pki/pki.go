// Package pki issues and verifies the certificates that authenticate daemons, clients and operators. Each
// installation has one root CA, and all connections use TLS 1.3. A certificate carries its holder's role and
// name in a URI SAN such as "pgctl://server/db-1", so a client certificate cannot be used to impersonate a
// host.
package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
)

// Role is the kind of principal that a certificate identifies.
type Role string

// Certificate roles. Server and Agent both identify hosts and only record how the host was first set up;
// either may be a Raft server later.
const (
	Server   Role = "server"
	Agent    Role = "agent"
	Client   Role = "client"   // read-only access, for applications and monitoring
	Operator Role = "operator" // administrative access
)

// IsHost reports whether certificates with this role identify a daemon.
func (r Role) IsHost() bool { return r == Server || r == Agent }

func (r Role) valid() bool { return r.IsHost() || r == Client || r == Operator }

const (
	scheme     = "pgctl"
	caValidity = 10 * 365 * 24 * time.Hour
	// clockSkew backdates new certificates for verifiers whose clocks are behind the issuer's.
	clockSkew = time.Hour
)

var namePattern = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CA is a root or intermediate certificate authority with its signing key.
type CA struct {
	KeyPair
}

// KeyPair is a certificate with its private key.
type KeyPair struct {
	Certificate *x509.Certificate
	key         crypto.Signer
}

// NewCA creates the self-signed root CA of an installation, valid for ten years from now. It fails if X.509 cannot
// encode the name, as when that is not UTF-8.
func NewCA(name string, now time.Time) (*CA, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name, Organization: []string{scheme}},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.Add(caValidity),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            1, // see NewIntermediate
	}
	pair, err := sign(template, nil)
	if err != nil {
		return nil, err
	}
	return &CA{KeyPair: *pair}, nil
}

// Request describes a certificate to issue.
type Request struct {
	Name      string // of the host, client or operator
	Role      Role
	Addresses []string // IP addresses and DNS names; hosts require at least one
	Validity  time.Duration
}

// Issue generates a P-256 key and signs a certificate for it. The certificate is backdated by one hour and
// expires after r.Validity or with the CA, whichever comes first. It returns CodeInvalid, with the field, for an
// invalid name, role or validity, or a host without an address.
func (a *CA) Issue(r Request, now time.Time) (*KeyPair, error) {
	template, err := a.template(r, now)
	if err != nil {
		return nil, err
	}
	return sign(template, a)
}

// template validates r and converts it to a certificate template.
func (a *CA) template(r Request, now time.Time) (*x509.Certificate, error) {
	switch {
	case !namePattern.MatchString(r.Name):
		return nil, model.Errorf(model.CodeInvalid, "%q is not a valid certificate name", r.Name).At("name").
			WithHint("use at most 63 letters, digits, '.', '-' and '_'")
	case !r.Role.valid():
		return nil, model.Errorf(model.CodeInvalid, "unknown certificate role %q", r.Role).At("role").
			WithHint("use server, agent, client or operator")
	case r.Role.IsHost() && len(r.Addresses) == 0:
		return nil, model.Errorf(model.CodeInvalid, "a host certificate requires an address").At("addresses")
	case r.Validity <= 0:
		return nil, model.Errorf(model.CodeInvalid, "must be positive").At("validity")
	}

	template := &x509.Certificate{
		Subject: pkix.Name{
			CommonName: r.Name, Organization: []string{scheme}, OrganizationalUnit: []string{string(r.Role)},
		},
		NotBefore:   now.Add(-clockSkew),
		NotAfter:    now.Add(r.Validity),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{a.uriOf(r.Role, r.Name)},
	}
	if r.Role.IsHost() {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if template.NotAfter.After(a.Certificate.NotAfter) {
		template.NotAfter = a.Certificate.NotAfter
	}
	addAddresses(template, r.Addresses)
	return template, nil
}

// addAddresses adds IP addresses and DNS names to a template, whose slices may belong to another certificate.
func addAddresses(template *x509.Certificate, addresses []string) {
	for _, address := range addresses {
		if ip := net.ParseIP(address); ip != nil {
			template.IPAddresses = append(slices.Clip(template.IPAddresses), ip)
		} else {
			template.DNSNames = append(slices.Clip(template.DNSNames), address)
		}
	}
}

// HasIssued reports whether a PEM chain leads to this CA, matches the name, role and addresses of r, and is
// valid at the given time.
func (a *CA) HasIssued(certificate []byte, r Request, at time.Time) bool {
	found, err := parseCertificates("", certificate)
	if err != nil {
		return false
	}

	leaf := found[0]
	role, name := Subject(leaf)
	for _, address := range r.Addresses {
		if leaf.VerifyHostname(address) != nil {
			return false
		}
	}

	roots := x509.NewCertPool()
	intermediates := x509.NewCertPool()
	roots.AddCert(a.Certificate)
	for _, c := range found[1:] {
		intermediates.AddCert(c) // renewed certificates are signed by the intermediate CA
	}
	_, err = leaf.Verify(x509.VerifyOptions{
		Roots:         roots,
		Intermediates: intermediates,
		CurrentTime:   at,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return role == r.Role && name == r.Name && err == nil
}

// HostIn returns the host whose certificate begins chain, whatever its addresses and dates. It returns "" unless that
// is a host certificate that leads to this CA.
func (a *CA) HostIn(chain []*x509.Certificate) string {
	id := &Identity{caCerts: []*x509.Certificate{a.Certificate}, roots: x509.NewCertPool()}
	id.roots.AddCert(a.Certificate)
	if len(chain) == 0 || id.verifyChain(chain, x509.VerifyOptions{}) != nil {
		return ""
	}
	return HostOf(chain[0])
}

func sign(template *x509.Certificate, issuer *CA) (*KeyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	parent := template
	signer := crypto.Signer(key)
	if issuer != nil {
		parent = issuer.Certificate
		signer = issuer.key
	}

	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, err
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &KeyPair{Certificate: certificate, key: key}, nil
}

// HostOf returns the host name in c, or "" if c is not a host certificate. It does not verify c.
func HostOf(c *x509.Certificate) string {
	role, name := Subject(c)
	if !role.IsHost() {
		return ""
	}
	return name
}

// Subject returns the role and name in the pgctl URI of c. Both are empty unless c has exactly one such URI
// and it is well-formed. Subject does not verify c.
func Subject(c *x509.Certificate) (role Role, name string) {
	for _, uri := range c.URIs {
		if uri.Scheme != scheme {
			continue
		}
		if role != "" || len(uri.Path) < 2 || roleIn(uri.Host) == "" {
			return "", ""
		}
		role = roleIn(uri.Host)
		name = uri.Path[1:]
	}
	return role, name
}

// NewKeyForSigning generates a private key and returns it with the PKIX DER public key to send to the signer. It fails
// like NewKey.
func NewKeyForSigning() (key *Key, public []byte, err error) {
	key, err = NewKey()
	if err != nil {
		return key, nil, err
	}
	public, err = x509.MarshalPKIXPublicKey(key.Public())
	return key, public, err
}

// HostCertificateValidity is the lifetime of the certificates issued to hosts and operators.
const HostCertificateValidity = 365 * 24 * time.Hour

// FingerprintPEM returns the SHA-256 digest of the first certificate in text as lower-case hex, or "" if
// there is none. It is the digest that "openssl x509 -fingerprint -sha256" prints.
func FingerprintPEM(text []byte) string {
	block, _ := pem.Decode(text)
	if block == nil {
		return ""
	}
	return digest(block.Bytes)
}
