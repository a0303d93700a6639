package peer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

const (
	// Path is the URL prefix at which Handler must be mounted. The method name follows it.
	Path = "/peer/v2/"
	// BodyLimit is the maximum size in bytes of a request or response body.
	BodyLimit   = 1 << 20
	dialTimeout = 2 * time.Second
	idleTimeout = time.Minute
)

// Callers says which hosts may call a [Method]. The zero value admits none.
type Callers int

const (
	// AnyHost admits every host of the installation. The method may still refuse a caller by its name.
	AnyHost Callers = iota + 1
	// ServersOnly admits Raft servers. It suits a method that acts for a user, or returns more than a viewer may see.
	ServersOnly
)

// A Method is an RPC that other daemons can call. Use [Handle] to create one.
type Method struct {
	Callers Callers
	// Serve handles a call; from is the host name in the caller's certificate. Errors other than *model.Error reach the
	// caller as model.CodeInternal.
	Serve func(ctx context.Context, from string, body json.RawMessage) (any, error)
}

func (m Method) authorize(from string, isServer func(host string) bool) error {
	switch m.Callers {
	case AnyHost:
		return nil
	case ServersOnly:
		if isServer(from) {
			return nil
		}
		return model.Errorf(model.CodeUnauthorized, "%s is not a Raft server and may not call this method", from)
	default:
		return model.Errorf(model.CodeUnauthorized, "this method does not declare who may call it")
	}
}

// Handle returns a Method that decodes the JSON request into an In and passes it to handler. A request that cannot be
// decoded fails with model.CodeInvalid. Use struct{} for a method without a request.
func Handle[In, Out any](callers Callers, handler func(ctx context.Context, from string, in In) (Out, error)) Method {
	decode := func(ctx context.Context, from string, body json.RawMessage) (any, error) {
		var request In
		if err := json.Unmarshal(body, &request); err != nil {
			return nil, model.Errorf(model.CodeInvalid, "malformed request: %w", err)
		}
		return handler(ctx, from, request)
	}
	return Method{Callers: callers, Serve: decode}
}

// Handler serves methods under Path. hostOf returns the host name in a verified certificate, or "" if it is
// not a host certificate. Requests without a host certificate are rejected, as are those of a host that is not
// among the method's [Callers].
func Handler(
	methods map[string]Method, hostOf func(*x509.Certificate) string, isServer func(host string) bool,
) http.Handler {
	return RelayHandler(func(w http.ResponseWriter, r *http.Request, from string) error {
		answer, err := serve(r, from, methods, isServer)
		if err != nil {
			return err
		}

		body, err := json.Marshal(answer)
		if err != nil {
			return err
		}
		if len(body) > BodyLimit {
			return model.Errorf(model.CodeInternal, "response has %d bytes, the limit is %d", len(body), BodyLimit)
		}

		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body) // fails only if the caller has disconnected
		return nil
	}, hostOf)
}

func writeError(w http.ResponseWriter, err error) {
	e := model.AsError(err)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(cmp.Or(statusByCode[e.Code], http.StatusInternalServerError))
	_ = json.NewEncoder(w).Encode(e) // fails only if the caller has disconnected
}

// callingHost returns the name of the host that sent r.
func callingHost(r *http.Request, hostOf func(*x509.Certificate) string) (string, error) {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return "", model.Errorf(model.CodeUnauthorized, "a host certificate is required")
	}
	from := hostOf(r.TLS.VerifiedChains[0][0])
	if from == "" {
		return "", model.Errorf(model.CodeUnauthorized, "the client certificate is not a host certificate")
	}
	return from, nil
}

func serve(r *http.Request, from string, methods map[string]Method, isServer func(string) bool) (any, error) {
	name, found := strings.CutPrefix(r.URL.Path, Path)
	method := methods[name]
	if !found || method.Serve == nil || r.Method != http.MethodPost {
		return nil, model.Errorf(model.CodeNotFound, "unknown RPC method %s %s", r.Method, r.URL.Path).
			WithHint("check whether the two hosts run different versions of pgctl")
	}
	if err := method.authorize(from, isServer); err != nil {
		return nil, err
	}

	body, err := untrusted.ReadAll(r.Body, BodyLimit)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot read request: %w", err)
	}
	if !json.Valid(body) {
		return nil, model.Errorf(model.CodeInvalid, "request is not valid JSON")
	}
	return method.Serve(context.WithValue(r.Context(), certificateKey{}, r.TLS.VerifiedChains[0][0]), from, body)
}

// certificateKey is the context key of the caller's certificate.
type certificateKey struct{}

// CallerCertificate returns the verified certificate of the calling host from the context passed to a Method.
func CallerCertificate(ctx context.Context) *x509.Certificate {
	c, _ := ctx.Value(certificateKey{}).(*x509.Certificate)
	return c
}

var statusByCode = map[model.Code]int{
	model.CodeInvalid:      http.StatusBadRequest,
	model.CodeNotFound:     http.StatusNotFound,
	model.CodeConflict:     http.StatusConflict,
	model.CodeRefused:      http.StatusConflict,
	model.CodeUnavailable:  http.StatusServiceUnavailable,
	model.CodeUnauthorized: http.StatusForbidden,
}

// Client calls methods on other daemons, reusing connections. It is safe for concurrent use.
type Client struct {
	http    *http.Client
	explain func(error) error
}

// NewClient returns a client. config returns the TLS configuration for a host (an address without port); it
// must present the local host certificate and verify the remote one. explain, if not nil, translates
// connection errors into messages for operators.
func NewClient(config func(host string) *tls.Config, explain func(error) error) *Client {
	return &Client{explain: explain, http: &http.Client{Transport: &http.Transport{
		DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, 2*dialTimeout)
			defer cancel()
			host, _, _ := net.SplitHostPort(address) // the transport has added a port
			dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: dialTimeout}, Config: config(host)}
			return dialer.DialContext(ctx, network, address)
		},
		MaxIdleConnsPerHost: 4,
		IdleConnTimeout:     idleTimeout,
		// Disable HTTP/2, so that a stalled connection affects only one call.
		TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{},
	}}}
}

// Call invokes a method on the daemon at address (host:port) and decodes the response into out, unless out is
// nil.
//
// Errors are of type *model.Error: the method's own error, CodeUnauthorized if a certificate is rejected, or
// CodeUnavailable if no response arrives, in which case the method may or may not have run.
func (c *Client) Call(ctx context.Context, address, method string, in, out any) error {
	return c.call(ctx, address, method, http.Header{}, in, out)
}

// CallIdempotent is like [Client.Call] for a method that may run twice. net/http then repeats it if an idle connection
// turns out to be dead, as after a reboot of the peer.
func (c *Client) CallIdempotent(ctx context.Context, address, method string, in, out any) error {
	return c.call(ctx, address, method, http.Header{"Idempotency-Key": nil}, in, out)
}

func (c *Client) call(ctx context.Context, address, method string, header http.Header, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return model.Errorf(model.CodeInternal, "%s: %w", method, err)
	}
	target := "https://" + address + Path + method
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, bytes.NewReader(body))
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%s: %w", method, err)
	}
	request.Header = header

	response, err := c.http.Do(request)
	if err != nil {
		return c.transportError(address, method, err)
	}
	answer, err := untrusted.ReadPrefix(response.Body, BodyLimit+1)
	if closeErr := response.Body.Close(); err == nil {
		err = closeErr
	}

	switch {
	case err != nil:
		return c.transportError(address, method, err)
	case len(answer) > BodyLimit:
		return model.Errorf(model.CodeInternal, "RPC %s to %s: response exceeds %d bytes", method, address, BodyLimit)
	case response.StatusCode != http.StatusOK && ctx.Err() != nil:
		// Giving up cancels the method, whose error can still arrive. It says nothing about the peer.
		return c.transportError(address, method, ctx.Err())
	case response.StatusCode != http.StatusOK:
		var e model.Error
		if json.Unmarshal(answer, &e) != nil || e.Code == "" {
			return model.Errorf(model.CodeUnavailable, "RPC %s to %s: %s", method, address, response.Status)
		}
		return &e
	case out == nil:
		return nil
	}

	if err := json.Unmarshal(answer, out); err != nil {
		return model.Errorf(model.CodeInternal, "RPC %s to %s: malformed response: %w", method, address, err)
	}
	return nil
}

func (c *Client) transportError(address, method string, err error) error {
	if c.explain != nil {
		err = c.explain(err)
	}
	if e, ok := errors.AsType[*model.Error](err); ok {
		return model.AsError(fmt.Errorf("%s: %w", address, e))
	}
	return model.Errorf(model.CodeUnavailable, "no response from pgctl at %s (%s): %s", address, method, cause(err))
}

// cause says why a request has failed, without the URL and the system call that net/http adds.
func cause(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return "timed out"
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err.Error()
	}
	return err.Error()
}

// Transport returns the client's transport, for HTTP requests to other daemons that are not RPCs.
func (c *Client) Transport() http.RoundTripper { return c.http.Transport }

// Close closes idle connections. The client remains usable.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Reachable reports whether a TCP port accepts a connection. That shows a service to be up while its daemon is not.
func Reachable(ctx context.Context, host string, port int, timeout time.Duration) bool {
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	return err == nil && conn.Close() == nil
}
