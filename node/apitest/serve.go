package apitest

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/pki"
)

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// CA issues certificates for a test.
type CA struct {
	dir  string
	root *pki.CA
}

// NewCA creates a CA and writes ca.pem to dir.
func NewCA(tb testing.TB, dir string) *CA {
	tb.Helper()
	root, err := pki.NewCA("test", time.Now())
	check(tb, err)
	check(tb, root.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca-key.pem")))
	return &CA{dir, root}
}

// Issue writes NAME.pem and NAME-key.pem to the CA's directory, and returns the settings of a client or server that
// presents them and trusts the CA.
func (a *CA) Issue(tb testing.TB, name string) *tls.Config {
	tb.Helper()
	return a.issue(tb, name, pki.Server)
}

// IssueAdmin is like Issue, but for the user "me". The certificate of a host can only show the status.
func (a *CA) IssueAdmin(tb testing.TB) *tls.Config {
	tb.Helper()
	return a.issue(tb, "me", pki.Operator)
}

func (a *CA) issue(tb testing.TB, name string, role pki.Role) *tls.Config {
	tb.Helper()
	request := pki.Request{Name: name, Role: role, Addresses: []string{"127.0.0.1"}, Validity: time.Hour}
	issued, err := a.root.Issue(request, time.Now())
	check(tb, err)

	certificate := filepath.Join(a.dir, name+".pem")
	key := filepath.Join(a.dir, name+"-key.pem")
	check(tb, issued.Save(certificate, key))
	pair, err := tls.LoadX509KeyPair(certificate, key)
	check(tb, err)
	pair.Certificate = append(pair.Certificate, a.root.Certificate.Raw)

	pool := x509.NewCertPool()
	pool.AddCert(a.root.Certificate)
	return &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven,
	}
}

// Serve serves handler over TLS until the test ends, and returns the address.
func (a *CA) Serve(tb testing.TB, handler http.Handler) string {
	tb.Helper()
	s := httptest.NewUnstartedServer(handler)
	s.TLS = a.Issue(tb, "host")
	s.Config.ErrorLog = log.New(io.Discard, "", 0) // connections that tests break on purpose
	s.StartTLS()
	tb.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s.Listener.Addr().String()
}

// Start serves the API over TLS and returns the client configuration of an admin.
func Start(tb testing.TB, options server.Options) client.Config {
	tb.Helper()
	dir := tb.TempDir()
	a := NewCA(tb, dir)
	a.IssueAdmin(tb)
	return client.Config{
		Addresses: []string{a.Serve(tb, server.New(options))}, CA: filepath.Join(dir, "ca.pem"),
		Cert: filepath.Join(dir, "me.pem"), Key: filepath.Join(dir, "me-key.pem"),
	}
}

// Do sends a request to h with the verified certificate of an admin.
func Do(h http.Handler, method, path, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{}}}}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// DoWithAuth sends a request to h with no certificate and the given Authorization header, if it is not empty.
func DoWithAuth(h http.Handler, authorization, method, path, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	if authorization != "" {
		r.Header.Set("Authorization", authorization)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}
