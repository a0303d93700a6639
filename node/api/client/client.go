// Package client speaks to the REST API of pgctl: for the command line, other programs and tests.
package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// Config says where the daemons are and who is asking.
type Config struct {
	Addresses []string // host:port or URL, tried in turn; any daemon will do
	CA        string   // file: the certificate authority of the daemons
	Cert      string   // file: the certificate of who is asking
	Key       string   // file: its key
	Token     string   // file: a token, instead of a certificate
	UserAgent string
	// Dial connects to an address; nil: as everybody does, giving up after two seconds.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Client is safe for concurrent use.
type Client struct {
	baseURLs  []string
	http      *http.Client
	userAgent string
	token     string       // or ""
	preferred atomic.Int32 // the address that answered last
}

// Read says how an answer is wanted. The zero value is the fastest: whatever the daemon knows.
type Read struct {
	Index      uint64        // with Wait: answer when something is newer than this
	Wait       time.Duration // at most this long; 0 answers at once
	Consistent bool          // everything committed before the call is seen
}

// query puts the wishes into the query string.
func (r Read) query() url.Values {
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

// New makes a client. It reads the files but does not connect.
func New(config Config) (*Client, error) {
	if len(config.Addresses) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "there is no address of a daemon").At("addresses")
	}
	c := &Client{userAgent: config.UserAgent}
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
	if c.token, err = config.readToken(); err != nil {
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
		ResponseHeaderTimeout: 75 * time.Second, // longer than any wait that the server grants
		MaxIdleConnsPerHost:   256,
		IdleConnTimeout:       time.Minute,
		ForceAttemptHTTP2:     false,
	}}
	return c, nil
}

// Close ends idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// tlsConfig reads the files; each that is missing is named.
func (c Config) tlsConfig() (*tls.Config, error) {
	out := &tls.Config{MinVersion: tls.VersionTLS13}
	if c.CA != "" {
		pem, err := os.ReadFile(c.CA)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "cannot read the certificate authority: %v", err).At("ca")
		}
		out.RootCAs = x509.NewCertPool()
		if !out.RootCAs.AppendCertsFromPEM(pem) {
			return nil, model.Errorf(model.CodeInvalid, "%s holds no certificate in PEM form", c.CA).At("ca")
		}
	}
	if c.Cert == "" && c.Key == "" {
		return out, nil
	}
	pair, err := tls.LoadX509KeyPair(c.Cert, c.Key)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "cannot use the client certificate %q with key %q: %v",
			c.Cert, c.Key, err).At("cert")
	}
	out.Certificates = []tls.Certificate{pair}
	return out, nil
}

// readToken reads the file of the token, which others must not be able to.
func (c Config) readToken() (string, error) {
	if c.Token == "" {
		return "", nil
	}
	info, err := os.Stat(c.Token)
	if err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o077 != 0 {
		return "", model.Errorf(model.CodeInvalid, "others can read your token in %s", c.Token).At("token").WithHint("chmod 600 %s", c.Token)
	}
	text, err := os.ReadFile(c.Token)
	if err != nil {
		return "", model.Errorf(model.CodeInvalid, "cannot read your token: %v", err).At("token").WithHint("pgctl login writes it")
	}
	token := strings.TrimSpace(string(text))
	if token == "" { // without it a certificate would be asked with, which may allow more
		return "", model.Errorf(model.CodeInvalid, "there is no token in %s", c.Token).At("token").WithHint("pgctl login writes it")
	}
	return token, nil
}

// request is one call.
type request struct {
	method     string
	path       string // escaped, without the prefix
	query      url.Values
	body       []byte
	stream     io.Reader // instead of body; never sent twice
	idempotent bool      // sending it twice is the same as once
}

// get asks for JSON.
func (c *Client) get(ctx context.Context, path string, query url.Values, into any) error {
	return c.call(ctx, request{method: http.MethodGet, path: path, query: query}, into)
}

// call sends a request and reads JSON into the value, unless that is nil.
func (c *Client) call(ctx context.Context, r request, into any) error {
	response, err := c.do(ctx, r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if into == nil {
		_, err = io.Copy(io.Discard, response.Body)
		return err
	}
	if err := json.NewDecoder(response.Body).Decode(into); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return model.Errorf(model.CodeUnavailable, "the answer of %s broke off: %v", response.Request.URL.Host, err)
	}
	return nil
}

// do tries the addresses in turn, beginning with the one that answered last. A call that changes
// something is tried elsewhere only if it cannot have arrived.
func (c *Client) do(ctx context.Context, r request) (*http.Response, error) {
	first := int(c.preferred.Load())
	var failures []error
	for i := range c.baseURLs {
		n := (first + i) % len(c.baseURLs)
		response, err := c.send(ctx, c.baseURLs[n], r)
		if err == nil {
			c.preferred.Store(int32(n))
			return response, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		failures = append(failures, err)
		if isFinal(err) || r.stream != nil || !r.idempotent && r.method != http.MethodGet && !neverSent(err) {
			break
		}
	}
	return nil, summarizeFailures(c.baseURLs, failures)
}

// send makes one attempt at one address.
func (c *Client) send(ctx context.Context, base string, r request) (*http.Response, error) {
	target := base + api.Prefix + r.path
	if len(r.query) > 0 {
		target += "?" + r.query.Encode()
	}
	body := r.stream
	if body == nil && r.body != nil {
		body = bytes.NewReader(r.body)
	}
	request, err := http.NewRequestWithContext(ctx, r.method, target, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("User-Agent", c.userAgent)
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode < 300 {
		return response, nil
	}
	defer response.Body.Close()
	return nil, decodeError(response)
}

// decodeError reads the one shape that errors have; anything else did not come from a daemon.
func decodeError(response *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	e := &model.Error{}
	if err := json.Unmarshal(body, e); err != nil || e.Message == "" {
		return model.Errorf(model.CodeInternal, "%s answered %s, which is not an answer of pgctl",
			response.Request.URL.Host, response.Status)
	}
	return e
}

// isFinal says whether a daemon decided; only "nobody can do it now" is worth asking another one.
func isFinal(err error) bool {
	e, ok := errors.AsType[*model.Error](err)
	return ok && e.Code != model.CodeUnavailable
}

// neverSent says whether the request cannot have reached a daemon.
func neverSent(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// summarizeFailures makes one error of what each address said.
func summarizeFailures(bases []string, failures []error) error {
	last := failures[len(failures)-1]
	if e, ok := errors.AsType[*model.Error](last); ok {
		return e
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](last); ok {
		return model.Errorf(model.CodeUnauthorized, "the daemon's certificate is not accepted: %v", last).At("ca").
			WithHint("the authority must be the one that signed the daemons' certificates")
	}
	if op, ok := errors.AsType[*net.OpError](last); ok && op.Op == "remote error" {
		return model.Errorf(model.CodeUnauthorized, "the daemon does not accept your certificate: %v", op.Err).At("cert").
			WithHint("it must be signed by the daemons' authority, and be neither expired nor revoked")
	}
	var lines []string
	for _, err := range failures {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err
		}
		lines = append(lines, err.Error())
	}
	return model.Errorf(model.CodeUnavailable, "no daemon answers: %s", strings.Join(lines, "; ")).
		WithHint("tried %s; is pgctl running there, and is the address right?", strings.Join(bases, ", "))
}
