// Package client is the Go client of the pgctl REST API. It fails over between daemons and returns API errors
// as *model.Error.
package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// TokenSource returns a token. refused is empty, or its last result if a daemon has not accepted that. The request is
// then repeated once, provided that the source has another token.
type TokenSource func(ctx context.Context, refused string) (string, error)

// Config holds the addresses of the daemons and the client's credentials.
type Config struct {
	Addresses []string // host:port or URL of any daemons, tried in order
	CA        string   // path of the CA certificate
	Cert      string   // path of the client certificate
	Key       string   // path of its private key
	Token     string   // path of a token file; takes precedence over Cert
	UserAgent string
	Context   string // name of the context that the user has asked for, if any; only for hints
	// TokenSource, if set, supplies the token of each request in place of Token.
	TokenSource TokenSource
	// Dial opens connections. If nil, a net.Dialer with a two-second timeout is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// A Client calls the REST API. It is safe for concurrent use.
//
// Unless a method says otherwise, it fails with the error of its context or of Config.TokenSource, or with a
// *model.Error. That is the daemon's own if one has answered. Otherwise its code is
//   - model.CodeUnavailable if no daemon was reached or the response broke off,
//   - model.CodeUnauthorized if either side has rejected the other's certificate, or
//   - model.CodeInternal if an error response does not come from pgctl.
//
// Reads and idempotent changes are tried on each daemon in turn, and other changes only until one may have received
// them. A change that fails with model.CodeUnavailable or the context's error may still have been applied.
type Client struct {
	baseURLs  []string
	http      *http.Client
	userAgent string
	token     string
	source    TokenSource
	preferred atomic.Int32 // index of the base URL that responded last

	certificate ownCertificate
}

// ReadOptions controls the freshness of a read. The zero value returns the daemon's local state immediately.
type ReadOptions struct {
	Index      uint64        // with Wait, block until there is a change after this index
	Wait       time.Duration // maximum time to block
	Consistent bool          // include everything committed before the call
}

func (r ReadOptions) query() url.Values {
	q := url.Values{}
	if r.Wait > 0 {
		q.Set("index", fmt.Sprint(r.Index))
		q.Set("wait", r.Wait.String())
	}
	if r.Consistent {
		q.Set("consistent", "true")
	}
	return q
}

// New returns a client. It reads the credential files but does not connect. It fails with model.CodeInvalid if there is
// no address, one is malformed, or a file is unusable.
func New(config Config) (*Client, error) {
	if len(config.Addresses) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "no daemon address is configured").At("addresses")
	}

	c := &Client{userAgent: config.UserAgent, source: config.TokenSource}
	for _, address := range config.Addresses {
		base := address
		if !strings.Contains(base, "://") {
			base = "https://" + base
		}
		u, err := url.Parse(base)
		if err != nil || u.Host == "" {
			return nil, model.Errorf(model.CodeInvalid, "%q is not an address such as 10.0.0.11:7432", address).
				At("addresses")
		}
		c.baseURLs = append(c.baseURLs, strings.TrimSuffix(base, "/"))
	}

	tlsConfig, err := config.tlsConfig()
	if err != nil {
		return nil, err
	}
	if pairs := tlsConfig.Certificates; len(pairs) > 0 {
		c.certificate = newOwnCertificate(pairs[0].Leaf, config)
	}
	c.token, err = config.readToken()
	if err != nil {
		return nil, err
	}

	dial := config.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: 2 * time.Second}).DialContext
	}
	c.http = &http.Client{Transport: &http.Transport{
		TLSClientConfig:       tlsConfig,
		DialContext:           dial,
		TLSHandshakeTimeout:   5 * time.Second,
		ResponseHeaderTimeout: 75 * time.Second, // exceeds the server's limit on ?wait=
		MaxIdleConnsPerHost:   256,
		IdleConnTimeout:       time.Minute,
		ForceAttemptHTTP2:     false,
	}}
	return c, nil
}

// NewInProcess returns a client that sends its requests, without credentials, through transport.
func NewInProcess(transport http.RoundTripper) *Client {
	return &Client{baseURLs: []string{"http://localhost"}, http: &http.Client{Transport: transport}}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func (c Config) tlsConfig() (*tls.Config, error) {
	out := &tls.Config{MinVersion: tls.VersionTLS13, VerifyConnection: rejectPostgres}
	if c.CA != "" {
		pem, err := os.ReadFile(c.CA)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "cannot read the CA certificate: %w", err).At("ca")
		}
		out.RootCAs = x509.NewCertPool()
		if !out.RootCAs.AppendCertsFromPEM(pem) {
			return nil, model.Errorf(model.CodeInvalid, "%s contains no PEM certificate", c.CA).At("ca")
		}
	}

	if c.Cert == "" && c.Key == "" {
		return out, nil
	}
	pair, err := tls.LoadX509KeyPair(c.Cert, c.Key)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot use the client certificate %q with key %q: %w",
			c.Cert, c.Key, err).At("cert")
	}
	out.Certificates = []tls.Certificate{pair}
	return out, nil
}

// rejectPostgres keeps a database superuser, who can read PostgreSQL's key, from posing as a daemon to collect tokens.
func rejectPostgres(state tls.ConnectionState) error {
	c := state.PeerCertificates[0]
	if slices.Contains(c.Subject.Organization, "pgctl") && !slices.ContainsFunc(c.URIs, isOfHost) {
		return &tls.CertificateVerificationError{
			UnverifiedCertificates: state.PeerCertificates, Err: errors.New("it is not a host certificate"),
		}
	}
	return nil
}

// isOfHost reports whether the URI in a certificate names a host.
func isOfHost(u *url.URL) bool {
	role, _, _ := strings.Cut(u.Host, "-") // after a recovery, the generation follows
	return u.Scheme == "pgctl" && (role == "server" || role == "agent")
}

// tokenPattern matches the text of an API token.
var tokenPattern = regexp.MustCompile(`^\s*pgctl_[A-Z2-7]{26,}\s*$`)

// readToken reads the token file, which must be accessible only to its owner.
func (c Config) readToken() (string, error) {
	if c.Token == "" {
		return "", nil
	}

	info, err := os.Stat(c.Token)
	if err != nil && tokenPattern.MatchString(c.Token) { // an error with the path would put it into the logs of a pipeline
		return "", model.Errorf(model.CodeInvalid, "must be the path of a file, not the token itself").At("token")
	}
	if err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o077 != 0 {
		return "", model.Errorf(model.CodeInvalid, "token file %s is accessible to other users", c.Token).At("token").
			WithHint("chmod 600 %s", c.Token)
	}

	text, err := os.ReadFile(c.Token)
	if err != nil {
		return "", model.Errorf(model.CodeInvalid, "cannot read token file: %w", err).
			At("token").WithHint("run pgctl context login")
	}
	token := strings.TrimSpace(string(text))
	if token == "" { // do not fall back to a certificate, which may grant more
		return "", model.Errorf(model.CodeInvalid, "token file %s is empty", c.Token).
			At("token").WithHint("run pgctl context login")
	}
	return token, nil
}

type request struct {
	method     string
	path       string // escaped, without the prefix
	query      url.Values
	body       []byte
	value      any       // instead of body; call encodes it as JSON
	stream     io.Reader // instead of body; never sent twice
	idempotent bool      // safe to retry on another daemon
	accept     string    // media type; empty means JSON
	token      string    // set by do
	result     any       // set by call; receives the JSON response, whose body is then closed
}

func get[T any](ctx context.Context, c *Client, path string, query url.Values) (T, error) {
	return call[T](ctx, c, request{method: http.MethodGet, path: path, query: query})
}

func (c *Client) change(ctx context.Context, r request) (api.ChangeResult, error) {
	return call[api.ChangeResult](ctx, c, r)
}

// call sends r and decodes the JSON response.
func call[T any](ctx context.Context, c *Client, r request) (out T, err error) {
	if r.value != nil {
		r.body, err = json.Marshal(r.value)
		if err != nil {
			return out, err
		}
	}

	r.result = &out
	_, err = c.do(ctx, r)
	return out, err
}

func decodeResult(response *http.Response, result any) error {
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(result); err != nil {
		return model.Errorf(model.CodeUnavailable, "cannot read the response from %s: %w", response.Request.URL.Host, err)
	}
	return nil
}

// do sends a request with the client's token.
func (c *Client) do(ctx context.Context, r request) (response *http.Response, err error) {
	r.token = c.token
	if c.source != nil {
		r.token, err = c.source(ctx, "")
		if err != nil {
			return nil, err
		}
	}

	response, err = c.tryAddresses(ctx, r)
	if c.source == nil || r.stream != nil || model.CodeOf(err) != model.CodeUnauthorized {
		return response, err
	}
	renewed, renewErr := c.source(ctx, r.token)
	if renewErr != nil || renewed == r.token {
		return nil, cmp.Or(renewErr, err)
	}
	r.token = renewed
	return c.tryAddresses(ctx, r)
}

// tryAddresses tries each address, starting with the one that responded last. A request that is not idempotent is
// retried only if it cannot have reached a daemon.
func (c *Client) tryAddresses(ctx context.Context, r request) (*http.Response, error) {
	first := int(c.preferred.Load())
	var failures []error
	for i := range c.baseURLs {
		n := (first + i) % len(c.baseURLs)
		response, err := c.send(ctx, c.baseURLs[n], r)
		if err == nil && r.result != nil {
			err = decodeResult(response, r.result)
		}
		if err == nil {
			c.preferred.Store(int32(n))
			return response, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}

		failures = append(failures, err)
		repeatable := r.idempotent || r.method == http.MethodGet || neverSent(err)
		if isFinal(err) || r.stream != nil || !repeatable {
			break
		}
	}
	return nil, c.summarizeFailures(failures)
}

// send makes one attempt at one address.
func (c *Client) send(ctx context.Context, base string, r request) (*http.Response, error) {
	target := base + api.Prefix + r.path
	if query := completeQuery(ctx, r); len(query) > 0 {
		target += "?" + query.Encode()
	}
	body := r.stream
	if body == nil && r.body != nil {
		body = bytes.NewReader(r.body)
	}

	var conn net.Conn
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn }}
	request, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), r.method, target, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("User-Agent", c.userAgent)
	if r.accept != "" {
		request.Header.Set("Accept", r.accept)
	}
	if r.token != "" {
		request.Header.Set("Authorization", "Bearer "+r.token)
	}

	response, err := c.http.Do(request)
	if errors.Is(err, net.ErrClosed) && conn != nil { // net/http drops a TLS alert that precedes the request
		_, err = conn.Read(make([]byte, 1))
		return nil, cmp.Or(err, net.ErrClosed)
	}
	if err != nil {
		return nil, err
	}

	reportNoQuorum(ctx, response)
	c.reportExpiry(ctx, response)
	if response.StatusCode < 300 {
		if err := checkSelected(ctx, r, response); err != nil {
			return nil, errors.Join(err, response.Body.Close())
		}
		if redirected := response.Request.Response != nil; redirected && r.method != http.MethodGet {
			c.catchUp(ctx, base, r.token)
		}
		return response, nil
	}
	defer response.Body.Close()
	return nil, decodeError(response)
}

// catchUp lets an agent that has redirected a change to a server receive it, so that later reads there include it. The
// change stands even if this fails.
func (c *Client) catchUp(ctx context.Context, base, token string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	read := request{method: http.MethodGet, path: "/settings", query: ReadOptions{Consistent: true}.query(), token: token}
	if response, err := c.send(ctx, base, read); err == nil {
		_, _ = io.Copy(io.Discard, response.Body)
		_ = response.Body.Close()
	}
}

// decodeError returns the model.Error in response. Any other body, such as a proxy's, yields an internal
// error.
func decodeError(response *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 256<<10))
	e := &model.Error{}
	if err := json.Unmarshal(body, e); err != nil || e.Message == "" {
		return model.Errorf(model.CodeInternal, "unexpected response from %s: %s; is it a pgctl daemon?",
			response.Request.URL.Host, response.Status)
	}
	return e
}

// isFinal reports whether err is an API error that another daemon would return as well.
func isFinal(err error) bool {
	e, ok := errors.AsType[*model.Error](err)
	return ok && e.Code != model.CodeUnavailable
}

// neverSent reports whether the request failed before a connection was established.
func neverSent(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// summarizeFailures combines the errors of all attempts into one, with a hint.
func (c *Client) summarizeFailures(failures []error) error {
	for _, err := range slices.Backward(failures) { // a daemon's answer says more than another's silence
		if e, ok := errors.AsType[*model.Error](err); ok {
			return e
		}
	}
	if err := c.certificate.check(time.Now()); err != nil { // even if some hosts are down, the others refuse it
		return err
	}

	for _, err := range failures {
		if e, ok := errors.AsType[x509.HostnameError](err); ok {
			return model.Errorf(model.CodeUnauthorized, "the daemon at %s has a certificate for another address: %w",
				e.Host, e).
				WithHint("use that address; if the host has moved, change its address in hosts.yaml and run pgctl up " +
					"(pgctl explain hosts-have-new-addresses)")
		}
	}

	last := failures[len(failures)-1]
	if _, ok := errors.AsType[*tls.CertificateVerificationError](last); ok {
		return model.Errorf(model.CodeUnauthorized, "cannot verify the daemon's certificate: %w", last).At("ca").
			WithHint("use the CA certificate of this installation")
	}
	if op, ok := errors.AsType[*net.OpError](last); ok && op.Op == "remote error" {
		return model.Errorf(model.CodeUnauthorized, "the daemon rejected the client certificate: %w", op.Err).
			At("cert").
			WithHint("it must be signed by the installation's CA and be neither expired nor revoked")
	}

	var lines []string
	for _, err := range failures {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		lines = append(lines, err.Error())
	}
	return model.Errorf(model.CodeUnavailable, "cannot reach any daemon: %s", strings.Join(lines, "; ")).
		WithHint("tried %s; check the address and that pgctl is running there (pgctl explain a-host-is-down); "+
			"if the hosts have new addresses, change them in hosts.yaml and run pgctl up", strings.Join(c.baseURLs, ", "))
}
