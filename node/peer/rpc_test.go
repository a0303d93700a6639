package peer_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
)

type testCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newCA(t *testing.T) *testCA {
	a := &testCA{t: t, pool: x509.NewCertPool()}
	a.cert, a.key = a.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
	a.pool.AddCert(a.cert)
	return a
}

func (a *testCA) sign(template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	template.SerialNumber = big.NewInt(1)
	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().Add(time.Hour)
	parent := a.cert
	signer := a.key
	if parent == nil {
		parent = template
		signer = key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return cert, key
}

// config returns the TLS configuration of a host. These tests store the host name as the organization.
func (a *testCA) config(host string) *tls.Config {
	cert, key := a.sign(&x509.Certificate{
		Subject:     pkix.Name{CommonName: "x", Organization: []string{host}},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	})
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}},
		RootCAs:      a.pool, ClientCAs: a.pool, ClientAuth: tls.VerifyClientCertIfGiven,
	}
}

func hostOf(c *x509.Certificate) string { return strings.Join(c.Subject.Organization, "") }

func TestCalls(t *testing.T) {
	t.Parallel()
	a := newCA(t)
	methods := map[string]peer.Method{
		"echo": peer.Handle(peer.AnyHost, func(_ context.Context, from string, body json.RawMessage) (any, error) {
			return map[string]any{"from": from, "body": body}, nil
		}),
		"refuse": peer.Handle(peer.AnyHost, func(context.Context, string, json.RawMessage) (any, error) {
			return nil, model.Errorf(model.CodeConflict, "epoch 3 is over").At("epoch").WithHint("look again")
		}),
		"break": peer.Handle(peer.AnyHost, func(context.Context, string, json.RawMessage) (any, error) {
			return nil, errors.New("boom")
		}),
		"hang": peer.Handle(peer.AnyHost, func(ctx context.Context, _ string, _ json.RawMessage) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}),
		"long": peer.Handle(peer.AnyHost, func(context.Context, string, json.RawMessage) (any, error) {
			return strings.Repeat("x", peer.BodyLimit), nil
		}),
	}
	server := httptest.NewUnstartedServer(peer.Handler(methods, hostOf, nil))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // refused handshakes are part of the test
	server.TLS = a.config("db-1")
	server.StartTLS()
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	client := peer.NewClient(staticTLS(a.config("db-2")), nil)
	t.Cleanup(client.Close)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	var out struct{ From, Body string }
	err := client.Call(ctx, address, "echo", "hello", &out)
	if err != nil || out.From != "db-2" || out.Body != "hello" {
		t.Fatal(out, err)
	}
	var e *model.Error
	if err := client.Call(ctx, address, "refuse", nil, nil); !errors.As(err, &e) ||
		e.Code != model.CodeConflict || e.Message != "epoch 3 is over" || e.Field != "epoch" || e.Hint != "look again" {
		t.Errorf("%v", err)
	}
	short, stop := context.WithTimeout(ctx, 20*time.Millisecond)
	defer stop()
	anonymous := peer.NewClient(staticTLS(&tls.Config{RootCAs: a.pool}), nil)
	t.Cleanup(anonymous.Close)
	noHost := peer.NewClient(staticTLS(a.config("")), nil)
	t.Cleanup(noHost.Close)
	stranger := peer.NewClient(staticTLS(newCA(t).config("db-2")), func(error) error {
		return model.Errorf(model.CodeUnauthorized, "explained")
	})
	t.Cleanup(stranger.Close)
	oversized := strings.Repeat("x", peer.BodyLimit)
	for _, tc := range []struct {
		what string
		err  error
		code model.Code
		text string
	}{
		{"method's own error", client.Call(ctx, address, "break", nil, nil), model.CodeInternal, "boom"},
		{"unknown method", client.Call(ctx, address, "sing", nil, nil), model.CodeNotFound, "unknown RPC method"},
		{"deadline", client.Call(short, address, "hang", nil, nil), model.CodeUnavailable, "(hang): timed out"},
		{"long request", client.Call(ctx, address, "echo", oversized, nil), model.CodeInvalid, "too large"},
		{"long answer", client.Call(ctx, address, "long", nil, nil), model.CodeInternal, "the limit is"},
		{"unreachable", client.Call(ctx, "127.0.0.1:1", "echo", nil, nil), model.CodeUnavailable, "): connection refused"},
		{"no certificate", anonymous.Call(ctx, address, "echo", nil, nil), model.CodeUnauthorized, "is required"},
		{"not a host", noHost.Call(ctx, address, "echo", nil, nil), model.CodeUnauthorized, "not a host certificate"},
		{"different CA", stranger.Call(ctx, address, "echo", nil, nil), model.CodeUnauthorized, "explained"},
	} {
		if model.CodeOf(tc.err) != tc.code || !strings.Contains(tc.err.Error(), tc.text) {
			t.Errorf("%s: %v", tc.what, tc.err)
		}
	}
	request := httptest.NewRequest("GET", "https://x"+peer.Path+"echo", nil)
	answer := httptest.NewRecorder()
	peer.Handler(methods, hostOf, nil).ServeHTTP(answer, request)
	if answer.Code != 403 {
		t.Error(answer.Code)
	}
}

// staticTLS uses the same configuration for every host.
func staticTLS(config *tls.Config) func(string) *tls.Config {
	return func(string) *tls.Config { return config }
}

func TestHandle(t *testing.T) {
	repeat := peer.Handle(peer.AnyHost, func(_ context.Context, from string, count int) (string, error) {
		return strings.Repeat(from, count), nil
	})
	if got, err := repeat.Serve(t.Context(), "a", json.RawMessage(`3`)); err != nil || got != "aaa" {
		t.Errorf("got %v, %v; want aaa", got, err)
	}
	if _, err := repeat.Serve(t.Context(), "a", json.RawMessage(`"three"`)); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("malformed request: got %v, want CodeInvalid", err)
	}
	// Client.Call sends null for a nil request.
	ping := peer.Handle(peer.AnyHost, func(context.Context, string, struct{}) (bool, error) { return true, nil })
	if _, err := ping.Serve(t.Context(), "a", json.RawMessage(`null`)); err != nil {
		t.Errorf("empty request: %v", err)
	}
}

func TestOnlyDeclaredCallersReachAMethod(t *testing.T) {
	isServer := func(host string) bool { return host == "server" }
	for _, c := range []struct {
		callers  peer.Callers
		from     string
		admitted bool
	}{
		{peer.AnyHost, "agent", true},
		{peer.ServersOnly, "server", true},
		{peer.ServersOnly, "agent", false},
		{0, "server", false},
	} {
		called := false
		method := peer.Handle(c.callers, func(context.Context, string, struct{}) (bool, error) {
			called = true
			return true, nil
		})
		certificate := &x509.Certificate{Subject: pkix.Name{Organization: []string{c.from}}}
		request := httptest.NewRequest("POST", "https://x"+peer.Path+"ping", strings.NewReader("null"))
		request.TLS.VerifiedChains = [][]*x509.Certificate{{certificate}}

		answer := httptest.NewRecorder()
		peer.Handler(map[string]peer.Method{"ping": method}, hostOf, isServer).ServeHTTP(answer, request)
		if called != c.admitted || (answer.Code == http.StatusForbidden) == c.admitted {
			t.Errorf("%+v: called: %t, status %d", c, called, answer.Code)
		}
	}
}
