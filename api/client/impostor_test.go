package client_test

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

// PostgreSQL's certificate is valid for the daemon's address, and a database superuser can read its key.
func TestRejectsPostgresCertificate(t *testing.T) {
	now := time.Now()
	dir := t.TempDir()
	ca, err := pki.NewCA("test", now)
	if err != nil {
		t.Fatal(err)
	}
	host, err := ca.Issue(pki.Request{
		Name: "db1", Role: pki.Agent, Addresses: []string{"127.0.0.1"}, Validity: time.Hour,
	}, now)
	if err != nil {
		t.Fatal(err)
	}
	bundle, issueErr := ca.IssueServingBundle(host.Certificate, now)
	pair, err := tls.X509KeyPair(bundle, bundle)
	caFile := filepath.Join(dir, "ca.pem")
	if err := errors.Join(issueErr, err, ca.Save(caFile, filepath.Join(dir, "ca-key.pem"))); err != nil {
		t.Fatal(err)
	}
	impostor := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the impostor received a request")
	}))
	impostor.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13}
	impostor.Config.ErrorLog = log.New(io.Discard, "", 0)
	impostor.StartTLS()
	defer impostor.Close()
	c, err := client.New(client.Config{Addresses: []string{impostor.URL}, CA: caFile})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.CA(t.Context()); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("got %v, want a certificate error", err)
	}
}
