package model

import (
	"strings"
	"time"
)

// TLS names the secrets that hold a cluster's own certificate. The zero value selects one from pgctl's CA. The files
// are keys of the secrets.
type TLS struct {
	SecretName      string `json:"secretName,omitempty"`
	CertificateFile string `json:"certificateFile,omitempty"` // empty: tls.crt
	PrivateKeyFile  string `json:"privateKeyFile,omitempty"`  // empty: tls.key
	CAFile          string `json:"caFile,omitempty"`          // CAs of client certificates; empty: pgctl's root
	CASecretName    string `json:"caSecretName,omitempty"`    // holds CAFile and CRLFile; empty: SecretName
	CRLFile         string `json:"crlFile,omitempty"`         // revocation lists of the CAs in CAFile
}

// The paths of ClusterSpec.HostTLS and ClusterSpec.LDAPSecret in a manifest.
const (
	HostTLSField    = "spec.pgctl.hostTLS"
	LDAPSecretField = "spec.pgctl.ldapSecret"
)

// HasHostCertificates reports whether each instance serves a certificate that its host has.
func (s ClusterSpec) HasHostCertificates() bool { return s.HostTLS.Cert != "" }

// HasOwnCertificate reports whether the instances serve certificates other than those of pgctl's CA.
func (s ClusterSpec) HasOwnCertificate() bool {
	return s.TLS.SecretName != "" || s.HasHostCertificates()
}

// Rotation lists the roles whose passwords are rotated on a schedule.
type Rotation struct {
	NewLogin []string `json:"newLogin,omitempty"` // each rotation adds a Login
	InPlace  []string `json:"inPlace,omitempty"`  // each rotation replaces the password
	Never    []string `json:"never,omitempty"`    // exempt from the setting enable_password_rotation
}

// IsZero reports whether no role is listed.
func (r Rotation) IsZero() bool { return len(r.NewLogin)+len(r.InPlace)+len(r.Never) == 0 }

const loginDate = "060102"

// MaxRotatedRole is the length of the longest role name, in bytes, that can have a Login.
const MaxRotatedRole = 63 - len("/"+loginDate)

// A Login is a role that a password rotation adds to stand in for Role, so that the previous credentials remain valid
// while applications change over. Its Secret has an empty password once it has expired.
type Login struct {
	Role    string
	Created time.Time // midnight UTC
}

// Name returns the name of the login in PostgreSQL, such as app251224.
func (l Login) Name() string { return l.Role + l.Created.Format(loginDate) }

// Key returns the User of the login's Secret. No role in a manifest can have that name.
func (l Login) Key() string { return l.Role + "/" + l.Created.Format(loginDate) }

// UserName returns the name that the role or login of a password has in PostgreSQL.
func (s Secret) UserName() string {
	if login, ok := ParseLogin(s.User); ok {
		return login.Name()
	}
	return s.User
}

// ParseLogin is the inverse of Login.Key.
func ParseLogin(key string) (Login, bool) {
	role, date, _ := strings.Cut(key, "/")
	created, err := time.Parse(loginDate, date)
	return Login{role, created}, err == nil
}
