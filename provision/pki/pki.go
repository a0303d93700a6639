// Package pki makes and checks the certificates by which daemons, clients and operators know each
// other: one certificate authority an installation, TLS 1.3 on every connection. A certificate names
// its bearer and its role in a URI ("pgctl://server/db-1"), so that a client's certificate can never
// pass for a host's. It uses nothing but the standard library.
package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"net"
	"net/url"
	"regexp"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// Role is what the bearer of a certificate may be.
type Role string

// The roles. Server and Agent are hosts: one that began as a server, and any other. Both may hold a vote later.
const (
	Server   Role = "server"
	Agent    Role = "agent"
	Client   Role = "client"   // reads: applications, monitoring
	Operator Role = "operator" // changes things
)

// Host says whether certificates of this role belong to daemons.
func (r Role) Host() bool { return r == Server || r == Agent }

func (r Role) valid() bool { return r.Host() || r == Client || r == Operator }

const (
	scheme     = "pgctl"
	caValidity = 10 * 365 * 24 * time.Hour
	// Hosts whose clocks are behind the issuer's accept a new certificate all the same.
	clockSkew = time.Hour
)

var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CA signs certificates.
type CA struct {
	Pair
}

// Pair is a certificate with its private key.
type Pair struct {
	Certificate *x509.Certificate
	key         crypto.Signer
}

// NewCA makes the authority of an installation, valid for ten years from now.
func NewCA(name string, now time.Time) (*CA, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name, Organization: []string{scheme}},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.Add(caValidity),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            1, // one for the servers: see Delegate
	}
	pair, err := sign(template, nil)
	if err != nil {
		return nil, err
	}
	return &CA{Pair: *pair}, nil
}

// Request says what a certificate shall state.
type Request struct {
	Name      string // of the host, client or operator
	Role      Role
	Addresses []string // IPs and DNS names under which a host is reached; hosts need at least one
	Validity  time.Duration
}

// Issue signs a certificate with a new key, valid from now (an hour's slack) for the asked validity,
// but never longer than the authority itself.
func (a *CA) Issue(r Request, now time.Time) (*Pair, error) {
	template, err := a.template(r, now)
	if err != nil {
		return nil, err
	}
	return sign(template, a)
}

// template is a certificate that only lacks a key.
func (a *CA) template(r Request, now time.Time) (*x509.Certificate, error) {
	switch {
	case !namePattern.MatchString(r.Name):
		return nil, model.Errorf(model.CodeInvalid, "%q cannot stand in a certificate", r.Name).At("name").
			WithHint("letters, digits, '.', '-' and '_', at most 63")
	case !r.Role.valid():
		return nil, model.Errorf(model.CodeInvalid, "%q is not a role", r.Role).At("role").
			WithHint("server, agent, client or operator")
	case r.Role.Host() && len(r.Addresses) == 0:
		return nil, model.Errorf(model.CodeInvalid, "a host's certificate needs an address").At("addresses")
	case r.Validity <= 0:
		return nil, model.Errorf(model.CodeInvalid, "the validity is not positive").At("validity")
	}
	template := &x509.Certificate{
		Subject: pkix.Name{
			CommonName: r.Name, Organization: []string{scheme}, OrganizationalUnit: []string{string(r.Role)},
		},
		NotBefore:   now.Add(-clockSkew),
		NotAfter:    now.Add(r.Validity),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{{Scheme: scheme, Host: string(r.Role), Path: "/" + r.Name}},
	}
	if r.Role.Host() {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if template.NotAfter.After(a.Certificate.NotAfter) {
		template.NotAfter = a.Certificate.NotAfter
	}
	for _, address := range r.Addresses {
		if ip := net.ParseIP(address); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, address)
		}
	}
	return template, nil
}

// Issued says whether a certificate in PEM is one that Issue would give for the request, and still valid at that time.
func (a *CA) Issued(certificate []byte, r Request, at time.Time) bool {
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
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(a.Certificate)
	for _, c := range found[1:] {
		intermediates.AddCert(c) // of the servers, which renew hosts' certificates
	}
	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	return role == r.Role && name == r.Name && err == nil
}

func sign(template *x509.Certificate, issuer *CA) (*Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	parent, signer := template, crypto.Signer(key)
	if issuer != nil {
		parent, signer = issuer.Certificate, issuer.key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, err
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &Pair{Certificate: certificate, key: key}, nil
}

// HostOf is the name of the host whose certificate it is; empty for certificates of clients and
// operators. The certificate must have been verified before.
func HostOf(c *x509.Certificate) string {
	role, name := Subject(c)
	if !role.Host() {
		return ""
	}
	return name
}

// Subject is the role and the name that a certificate states in the one URI of ours; both are empty when it states none,
// or two. The certificate must have been verified before.
func Subject(c *x509.Certificate) (role Role, name string) {
	for _, uri := range c.URIs {
		if uri.Scheme != scheme {
			continue
		}
		if role != "" || len(uri.Path) < 2 || !Role(uri.Host).valid() {
			return "", ""
		}
		role, name = Role(uri.Host), uri.Path[1:]
	}
	return role, name
}

// NewKeyPair makes a key, and what a server is asked to sign for it.
func NewKeyPair() (key *Key, public []byte, err error) {
	if key, err = NewKey(); err == nil {
		public, err = x509.MarshalPKIXPublicKey(key.Public())
	}
	return key, public, err
}

// HostCertificateValidity is the lifetime of the certificates issued to hosts and operators.
const HostCertificateValidity = 365 * 24 * time.Hour

// Fingerprint is the SHA-256 of the first certificate in a PEM text, as openssl x509 -fingerprint -sha256 has it without
// colons; "" when there is none.
func Fingerprint(text []byte) string {
	block, _ := pem.Decode(text)
	if block == nil {
		return ""
	}
	sum := sha256.Sum256(block.Bytes)
	return hex.EncodeToString(sum[:])
}
