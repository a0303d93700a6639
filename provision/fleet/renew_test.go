package fleet

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

func TestRenewCertificateWithKeyFile(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	longAgo := time.Now().Add(-2 * pki.HostCertificateValidity)
	i := &installation{Name: "prod", dir: t.TempDir(), passphrase: "secret"}
	must(i.generateKeys(UpOptions{}, nil, longAgo))
	cfg := client.Config{CA: i.file("ca.pem"), Cert: i.file("me.pem"), Key: i.file("me-key.pem")}
	must(errors.Join(i.save(), os.WriteFile(cfg.CA, []byte(i.Certificate), 0o600)))

	own, err := pki.ParseCA("", []byte(i.Certificate), "", []byte(i.Key))
	must(err)
	foreign, err := pki.NewCA("other", longAgo)
	must(err)
	renew := func(issuer *pki.CA, role pki.Role) error {
		request := pki.Request{Name: "alice", Role: role, Addresses: []string{"10.0.0.1"}, Validity: time.Hour}
		pair, err := issuer.Issue(request, longAgo)
		must(err)
		must(pair.Save(cfg.Cert, cfg.Key))
		_, err = RenewCertificate(cfg, "", func() (string, error) { return "secret", nil }, false)
		return err
	}

	must(renew(own, pki.Client))
	id, err := pki.Load(cfg.CA, cfg.Cert, cfg.Key, time.Now().Add(300*24*time.Hour))
	must(err)
	if id.Name != "alice" || id.Role != pki.Client {
		t.Errorf("the successor is for %s %s", id.Role, id.Name)
	}

	if err := renew(own, pki.Server); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("a host's certificate: %v", err)
	}
	if err := renew(foreign, pki.Operator); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("a certificate of another installation: %v", err)
	}
}
