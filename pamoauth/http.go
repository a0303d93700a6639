package pamoauth

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/pgctl/pgctl/internal/untrusted"
)

const (
	providerTimeout = 5 * time.Second // less than the PAM module's timeout
	maxResponseSize = 64 << 10
)

// newHTTPClient returns a client for requests to an identity provider. It requires https except on loopback, follows no
// redirects, and limits the time and size of a response. ca is as in Config.
func newHTTPClient(ca string) *http.Client {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(ca)) // if this fails, no server is trusted
	}

	return &http.Client{
		Timeout:       providerTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: guardedTransport{&http.Transport{
			Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, TLSHandshakeTimeout: providerTimeout,
			IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: maxResponseSize,
		}},
	}
}

// guardedTransport also covers the URLs that come from a discovery document.
type guardedTransport struct{ *http.Transport }

func (t guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := checkURL(r.URL.String()); err != nil {
		return nil, err
	}
	response, err := t.Transport.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseSize)
	}
	return response, err
}

// fetchClaims sends r and parses the response. status is 0 if there was none.
func fetchClaims(client *http.Client, r *http.Request) (c claims, status int, err error) {
	r.Header.Set("Accept", "application/json")
	response, err := client.Do(r)
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err // the URL may contain the token
	}
	if err != nil {
		return nil, 0, err
	}
	defer response.Body.Close()

	body, err := untrusted.ReadAll(response.Body, maxResponseSize)
	switch {
	case response.StatusCode != http.StatusOK:
		err = fmt.Errorf("HTTP status %d", response.StatusCode)
	case err != nil:
		err = fmt.Errorf("the response is incomplete or exceeds %d bytes: %w", maxResponseSize, err)
	default:
		c, err = parseClaims(body)
	}
	return c, response.StatusCode, err
}
