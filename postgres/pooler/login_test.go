package pooler

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/provision/pki"
)

func TestCheckLoginRefusesAnotherCertificate(t *testing.T) {
	p, c := startPgBouncer(t)
	isRefused := func() bool {
		err := p.CheckLogin(t.Context(), "127.0.0.1", c.Spec, "postgres")
		return err != nil && strings.Contains(err.Error(), "does not have the pooler's certificate")
	}
	if isRefused() {
		t.Error("the pooler's own certificate is refused")
	}

	ca, err := pki.NewCA("another", time.Now())
	must(t, err)
	cert, _, err := ca.PEM()
	must(t, err)
	must(t, p.WriteFile(certFile, cert)) // the process keeps the one that it has loaded
	if !isRefused() {
		t.Error("another certificate is accepted")
	}
}
