package pki_test

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

const day = 24 * time.Hour

type fixture struct {
	t   *testing.T
	dir string
	now time.Time
}

func (f fixture) file(name string) string { return filepath.Join(f.dir, name) }

func (f fixture) ca(name string) *pki.CA {
	f.t.Helper()
	ca, err := pki.NewCA(name, f.now)
	if err != nil {
		f.t.Fatal(err)
	}
	if err := ca.Save(f.file(name+".crt"), f.file(name+".key")); err != nil {
		f.t.Fatal(err)
	}
	return ca
}

func (f fixture) issue(ca *pki.CA, name string, role pki.Role, validity time.Duration) {
	f.t.Helper()
	r := pki.Request{Name: name, Role: role, Addresses: []string{"127.0.0.1", "localhost"}, Validity: validity}
	pair, err := ca.Issue(r, f.now)
	if err != nil {
		f.t.Fatal(err)
	}
	if err := pair.Save(f.file(name+".crt"), f.file(name+".key")); err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) load(ca, name string, at time.Time) (*pki.Identity, error) {
	return pki.Load(f.file(ca+".crt"), f.file(name+".crt"), f.file(name+".key"), at)
}

func (f fixture) mustLoad(ca, name string) *pki.Identity {
	f.t.Helper()
	id, err := f.load(ca, name, f.now)
	if err != nil {
		f.t.Fatal(err)
	}
	return id
}

func newFixture(t *testing.T) fixture {
	t.Parallel()
	return fixture{t: t, dir: t.TempDir(), now: time.Now()}
}

func TestLoadErrors(t *testing.T) {
	f := newFixture(t)
	ours := f.ca("ours")
	theirs := f.ca("theirs")
	f.issue(ours, "db-1", pki.Server, 30*day)
	f.issue(theirs, "foreign", pki.Server, 30*day)
	f.issue(ours, "alice", pki.Operator, 30*day)
	f.issue(ours, "db-2", pki.Agent, 30*day)
	loadAt := func(name string, at time.Time) func() error {
		return func() error { _, err := f.load("ours", name, at); return err }
	}
	for _, tc := range []struct {
		name string
		load func() error
		want string
	}{
		{"wrong CA", loadAt("foreign", f.now), "was not signed by the CA"},
		{"expired", loadAt("alice", f.now.Add(31*day)), "expired on"},
		{"too early", loadAt("alice", f.now.Add(-2*day)), "valid only from"},
		{"other key", func() error {
			_, err := pki.Load(f.file("ours.crt"), f.file("db-1.crt"), f.file("db-2.key"), f.now)
			return err
		}, "does not match the certificate"},
		{"swapped", func() error {
			_, err := pki.Load(f.file("ours.crt"), f.file("db-1.key"), f.file("db-1.crt"), f.now)
			return err
		}, "contains no PEM certificate"},
		{"no file", loadAt("db-9", f.now), "does not exist"},
		{"CA as host", loadAt("ours", f.now), "has no role"},
		{"host as CA", func() error {
			_, err := pki.LoadCA(f.file("db-1.crt"), f.file("db-1.key"))
			return err
		}, "not a CA certificate"},
	} {
		err := tc.load()
		if err == nil || !strings.Contains(err.Error(), tc.want) || model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
	if info, err := os.Stat(f.file("db-1.key")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key: %v %v", info.Mode(), err)
	}
}

func TestIssueWithLoadedCA(t *testing.T) {
	f := newFixture(t)
	f.ca("ours")
	again, err := pki.LoadCA(f.file("ours.crt"), f.file("ours.key"))
	if err != nil {
		t.Fatal(err)
	}
	f.issue(again, "alice", pki.Operator, day)
	if id := f.mustLoad("ours", "alice"); id.Name != "alice" || id.Role != pki.Operator {
		t.Errorf("%+v", id)
	}
	for _, bad := range []pki.Request{
		{Name: "../x", Role: pki.Client, Validity: day},
		{Name: "x", Role: "king", Validity: day},
		{Name: "x", Role: pki.Server, Validity: day},
		{Name: "x", Role: pki.Client},
	} {
		if _, err := again.Issue(bad, f.now); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

// handshake connects client to server and returns the server's connection state and the errors of both sides.
func handshake(t *testing.T, server, client *tls.Config) (state tls.ConnectionState, serverErr, clientErr error) {
	t.Helper()
	listener, err := tls.Listen("tcp", "127.0.0.1:0", server)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		conn, err := listener.Accept()
		if err == nil {
			tlsConn := conn.(*tls.Conn)
			if err = tlsConn.Handshake(); err == nil {
				state = tlsConn.ConnectionState()
				_, err = tlsConn.Write([]byte("."))
			}
			_ = conn.Close()
		}
		done <- err
	}()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", listener.Addr().String(), client)
	if err == nil {
		// In TLS 1.3 the client learns only on its first read whether its certificate was accepted.
		_, err = conn.Read(make([]byte, 1))
		_ = conn.Close()
	}
	serverErr = <-done
	_ = listener.Close()
	return state, serverErr, err
}

func TestHandshakes(t *testing.T) {
	f := newFixture(t)
	ours := f.ca("ours")
	theirs := f.ca("theirs")
	f.issue(ours, "db-1", pki.Server, day)
	f.issue(ours, "db-2", pki.Agent, day)
	f.issue(ours, "app", pki.Client, day)
	f.issue(theirs, "foreign", pki.Server, day)
	server := f.mustLoad("ours", "db-1")
	agent := f.mustLoad("ours", "db-2")
	app := f.mustLoad("ours", "app")
	foreign := f.mustLoad("theirs", "foreign")

	state, err1, err2 := handshake(t, server.ServerConfig(), agent.ClientConfig("127.0.0.1"))
	if err1 != nil || err2 != nil || state.Version != tls.VersionTLS13 {
		t.Fatal(err1, err2, state.Version)
	}
	if c := state.PeerCertificates[0]; pki.HostOf(c) != "db-2" || roleOf(c) != pki.Agent {
		t.Error(pki.HostOf(c), roleOf(c))
	}
	state, err1, err2 = handshake(t, server.APIConfig(), app.ClientConfig("127.0.0.1"))
	if c := state.PeerCertificates[0]; err1 != nil || err2 != nil || pki.HostOf(c) != "" || roleOf(c) != pki.Client {
		t.Error(err1, err2, pki.HostOf(c))
	}

	anonymous := agent.ClientConfig("127.0.0.1")
	anonymous.GetClientCertificate = nil
	_, err1, err2 = handshake(t, server.APIConfig(), anonymous)
	if err1 != nil || err2 != nil {
		t.Error(err1, err2)
	}
	refused := func(what string, server, client *tls.Config, want string) {
		t.Helper()
		if _, _, err := handshake(t, server, client); err == nil || !strings.Contains(pki.Explain(err).Error(), want) {
			t.Errorf("%s: %v", what, pki.Explain(err))
		}
	}
	refused("no certificate", server.ServerConfig(), anonymous, "requires a certificate")
	refused("server of another CA", foreign.ServerConfig(), agent.ClientConfig("127.0.0.1"), "a different CA")
	trusting := foreign.ClientConfig("127.0.0.1")
	trusting.VerifyConnection = nil
	refused("client of another CA", server.ServerConfig(), trusting, "the same installation")
	refused("client certificate as server", app.ServerConfig(), agent.ClientConfig("127.0.0.1"), "not a pgctl host")
	refused("other address", server.ServerConfig(), agent.ClientConfig("127.0.0.9"), "not valid for address")
}

func roleOf(c *x509.Certificate) pki.Role {
	role, _ := pki.Subject(c)
	return role
}
