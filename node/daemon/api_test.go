package daemon

import (
	"crypto/x509"
	"net/url"
	"testing"

	"github.com/pgctl/pgctl/node/model"
)

// TestCertificatesHaveRoles: those that were issued before there were tokens go on being good for what they were.
func TestCertificatesHaveRoles(t *testing.T) {
	for role, want := range map[string]model.Role{
		"operator": model.Admin, "server": model.Operator, "agent": model.Operator, "client": model.Viewer, "stranger": "",
	} {
		c := &x509.Certificate{URIs: []*url.URL{{Scheme: "pgctl", Host: role, Path: "/x"}}}
		if caller, ok := new(daemon).bearer(c); caller.Role != want || ok != (want != "") {
			t.Errorf("%s: %+v", role, caller)
		}
	}
}
