package pki

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// RenewUser issues the successor of the operator or client certificate in a PEM file, whatever its dates: a new key
// with the same name and role, for a year. It writes nothing. It returns CodeInvalid if the file is unreadable, is a
// host's or was not signed by this CA, and CodeRefused if the CA has expired.
func (a *CA) RenewUser(certificateFile string, now time.Time) (*KeyPair, error) {
	chain, err := readCertificates(certificateFile)
	if err != nil {
		return nil, err
	}

	role, name := Subject(chain[0])
	switch {
	case role.IsHost():
		return nil, model.Errorf(model.CodeInvalid, "%s belongs to host %s, whose daemon renews it", certificateFile, name)
	case chain[0].CheckSignatureFrom(a.Certificate) != nil:
		return nil, model.Errorf(model.CodeInvalid, "%s was not signed by CA %s",
			certificateFile, a.Certificate.Subject.CommonName).WithHint("use the keys of the same installation")
	case now.After(a.Certificate.NotAfter):
		return nil, model.Errorf(model.CodeRefused, "the root CA expired on %s", a.Certificate.NotAfter.Format(time.RFC3339)).
			WithHint("see pgctl explain certificate-expiring")
	}
	return a.Issue(Request{Name: name, Role: role, Validity: HostCertificateValidity}, now)
}
