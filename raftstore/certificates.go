package raftstore

import (
	"encoding/hex"

	"github.com/pgctl/pgctl/node/model"
)

// CA is what the servers renew hosts' certificates with.
type CA struct {
	Certificate []byte `json:"certificate"` // PEM
	Key         []byte `json:"key"`         // PEM, encrypted as secrets are
}

// caTable has one row, which agents do not get.
var caTable = newTable("authority", func(*CA) string { return "hosts" })

// SetCA gives the servers another authority for hosts' certificates.
type SetCA struct {
	CA CA `json:"authority"`
}

func (SetCA) kind() string { return "authority.set" }

func (c SetCA) check() error {
	if n := len(c.CA.Key); n == 0 || n > maxSecret || len(c.CA.Certificate) == 0 || len(c.CA.Certificate) > maxSecret {
		return model.Errorf(model.CodeInvalid, "an authority has a certificate and a key").At("authority")
	}
	return nil
}

func (c SetCA) apply(t *tx) error {
	t.put(caTable, &c.CA)
	return nil
}

// CA is what hosts' certificates are renewed with; false where there is none, and on agents.
func (s *State) CA() (CA, bool) {
	return value[CA](s.txn, caTable, "hosts")
}

// Certificate is one that was shown by a host, or revoked. Barred ones open nothing, and are kept for good: a host may come
// back years later, and its dates count for nothing between hosts.
type Certificate struct {
	Fingerprint string `json:"fingerprint"` // SHA-256, hexadecimal
	Host        string `json:"host"`        // "" for a person's
	Revoked     bool   `json:"barred,omitempty"`
	Since       uint64 `json:"since"` // the store index at which it was known first
}

var certificatesTable = newTable("certificates", func(c *Certificate) string { return c.Fingerprint },
	index[Certificate]{"host", func(c *Certificate) string { return c.Host }})

func checkFingerprint(text string) error {
	if raw, err := hex.DecodeString(text); err != nil || len(raw) != 32 {
		return model.Errorf(model.CodeInvalid, "%.80q is not the SHA-256 of a certificate", text).At("fingerprint").
			WithHint("openssl x509 -noout -fingerprint -sha256 -in FILE, without colons")
	}
	return nil
}

// KnowCertificate notes that a host shows a certificate, so that it can be barred when the host is removed. With Renewed the
// host is about to get its next one: those that it had before this one are barred. Not those that are known since later: a
// connection may show an old certificate for a while.
type KnowCertificate struct {
	Host        string `json:"host"`
	Fingerprint string `json:"fingerprint"`
	Renewed     bool   `json:"renewed,omitempty"`
}

func (KnowCertificate) kind() string { return "certificate.know" }

func (c KnowCertificate) check() error {
	if err := checkName("host", c.Host, maxHostName); err != nil {
		return err
	}
	return checkFingerprint(c.Fingerprint)
}

func (c KnowCertificate) apply(t *tx) error {
	known := find[Certificate](t, certificatesTable, c.Fingerprint)
	if known == nil {
		known = &Certificate{Fingerprint: c.Fingerprint, Host: c.Host, Since: t.index}
		t.put(certificatesTable, known)
	}
	if known.Revoked {
		return model.Errorf(model.CodeUnauthorized, "this certificate of %s was revoked", c.Host)
	}
	if c.Renewed {
		t.barHost(c.Host, known.Since)
	}
	return nil
}

// barHost bars the certificates of a host that are known since before an index.
func (t *tx) barHost(host string, before uint64) {
	var found []*Certificate
	for c := range rows[Certificate](t.txn, certificatesTable, "host", host) {
		if !c.Revoked && c.Since < before {
			found = append(found, c)
		}
	}
	for _, c := range found {
		next := *c
		next.Revoked = true
		t.put(certificatesTable, &next)
		t.touch(CertificatesTopic)
	}
}

// BarCertificate revokes one certificate, whoever's it is.
type BarCertificate struct {
	Fingerprint string `json:"fingerprint"`
}

func (BarCertificate) kind() string { return "certificate.bar" }

func (c BarCertificate) check() error { return checkFingerprint(c.Fingerprint) }

func (c BarCertificate) apply(t *tx) error {
	next := Certificate{Fingerprint: c.Fingerprint, Since: t.index}
	if known := find[Certificate](t, certificatesTable, c.Fingerprint); known != nil {
		next = *known
	}
	next.Revoked = true
	t.put(certificatesTable, &next)
	t.touch(CertificatesTopic)
	return nil
}

// Certificate finds what is known of one by its fingerprint.
func (s *State) Certificate(fingerprint string) (Certificate, bool) {
	return value[Certificate](s.txn, certificatesTable, fingerprint)
}
