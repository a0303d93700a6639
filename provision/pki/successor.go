package pki

import (
	"crypto/rand"
	"crypto/x509"
	"net/url"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// A root that Successor has made belongs to a generation. The URIs of its certificates name that after the role, as in
// pgctl://server-k3x7/db-1, and the root's name constraints admit no others. So every verifier refuses the hosts and
// users of an earlier generation, also one that is not pgctl. PostgreSQL's certificates have no URI, and verify under
// the roots of all generations.
const generationSeparator = "-"

// Successor returns a root for the installation that replaces a lost one. It has the name, key and end of this root, so
// database clients need no new file. It returns CodeRefused if this root has expired.
func (a *CA) Successor(now time.Time) (*CA, error) {
	old := a.Certificate
	if !now.Before(old.NotAfter) {
		return nil, model.Errorf(model.CodeRefused, "the root CA expired on %s", old.NotAfter.Format(time.RFC3339))
	}

	generation := strings.ToLower(rand.Text()[:12])
	template := &x509.Certificate{
		RawSubject:            old.RawSubject,
		SubjectKeyId:          old.SubjectKeyId,
		NotBefore:             old.NotBefore,
		NotAfter:              old.NotAfter,
		KeyUsage:              old.KeyUsage,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            old.MaxPathLen,
		MaxPathLenZero:        old.MaxPathLenZero,
		PermittedURIDomains:   domainsOf(generation, Server, Agent, Client, Operator),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	certificate, err := x509.ParseCertificate(der)
	return &CA{KeyPair{Certificate: certificate, key: a.key}}, err
}

// IsNewRoot reports whether a PEM file is known to hold neither a [CA.Successor] nor the lost root itself, whose
// fingerprint begins with lost.
func IsNewRoot(file, lost string) bool {
	found, err := readCertificates(file)
	return err == nil && generationOf(found[0]) == "" && !strings.HasPrefix(digest(found[0].Raw), lost)
}

// generationOf returns the generation of a root or intermediate CA, or "" for the first.
func generationOf(ca *x509.Certificate) string {
	if len(ca.PermittedURIDomains) == 0 {
		return ""
	}
	_, generation, _ := strings.Cut(ca.PermittedURIDomains[0], generationSeparator)
	return generation
}

// domainsOf returns the hosts of the URIs of roles.
func domainsOf(generation string, roles ...Role) (domains []string) {
	for _, role := range roles {
		domains = append(domains, strings.TrimSuffix(string(role)+generationSeparator+generation, generationSeparator))
	}
	return domains
}

// uriOf returns the URI with which this CA names a holder.
func (a *CA) uriOf(role Role, name string) *url.URL {
	return &url.URL{Scheme: scheme, Host: domainsOf(generationOf(a.Certificate), role)[0], Path: "/" + name}
}

// roleIn returns the role in the host of a URI, or "". A name constraint also admits subdomains, which must therefore
// have no role.
func roleIn(domain string) Role {
	role, _, _ := strings.Cut(domain, generationSeparator)
	if !Role(role).valid() || strings.Contains(domain, ".") {
		return ""
	}
	return Role(role)
}
