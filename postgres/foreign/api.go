package foreign

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

const (
	requestTimeout = 10 * time.Second
	maxResponse    = 1 << 20 // bytes
)

// API says how to reach the REST API of a Patroni. Its password and allowlist do not apply to GET.
type API struct {
	Listen  string `json:"listen"`  // host:port
	Address string `json:"address"` // host:port that the other members use
	TLS     bool   `json:"tls"`

	// The files of a client certificate, if the API requires one.
	ClientCert string `json:"clientCert"`
	ClientKey  string `json:"clientKey"`
}

// Endpoint returns the parts of Listen. Patroni takes IPv6 addresses with or without brackets.
func (a API) Endpoint() (host string, port int) {
	colon := strings.LastIndex(a.Listen, ":")
	port, _ = strconv.Atoi(a.Listen[colon+1:]) // Patroni does not start without one
	return strings.Trim(a.Listen[:max(colon, 0)], "[]"), port
}

// Status is what a member says about itself.
type Status struct {
	Paused   bool           `json:"pause"`
	State    string         `json:"state"` // of PostgreSQL, such as running, starting or stopped
	Role     string         `json:"role"`  // primary, replica or standby_leader
	Timeline model.Timeline `json:"timeline"`
	Unlocked bool           `json:"cluster_unlocked"` // no member holds the leader key

	PendingRestart   bool      `json:"pending_restart"`
	ScheduledRestart *struct{} `json:"scheduled_restart"`
}

// Status asks the member for its state. It fails like Get.
func (p *Patroni) Status(ctx context.Context) (s Status, err error) {
	err = p.Get(ctx, "/patroni", &s)
	if s.Role == "master" { // before Patroni 4
		s.Role = "primary"
	}
	return s, err
}

// Get decodes a document of the member's API, such as /cluster. It fails unless that responds with 200 within 10 s.
func (p *Patroni) Get(ctx context.Context, path string, document any) error {
	// Patroni sends no length, and may end TLS abruptly. JSON shows by itself whether it is complete.
	return p.get(ctx, path, func(body io.Reader) error { return json.NewDecoder(body).Decode(document) })
}

// Passes reports whether the health check at path responds with 200 within 10 s.
func (p *Patroni) Passes(ctx context.Context, path string) bool {
	discard := func(body io.Reader) error {
		_, _ = io.Copy(io.Discard, body) // Patroni logs a client that leaves early
		return nil
	}
	return p.get(ctx, path, discard) == nil
}

func (p *Patroni) get(ctx context.Context, path string, read func(io.Reader) error) error {
	transport, err := p.transport()
	if err != nil {
		return fmt.Errorf("load the client certificate for Patroni's API: %w", err)
	}
	scheme := "http://"
	if p.API.TLS {
		scheme = "https://"
	}
	host, port := p.API.Endpoint()
	url := scheme + net.JoinHostPort(localAddress(host), strconv.Itoa(port)) + path

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, response.Status)
	}

	if err := read(io.LimitReader(response.Body, maxResponse)); err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	return nil
}

func (p *Patroni) transport() (*http.Transport, error) {
	//nolint:gosec // the request has no secret, and goes to a local address that the certificate need not name
	config := &tls.Config{InsecureSkipVerify: true}
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true, DialContext: p.User.Files().Dial}
	if p.API.ClientCert == "" {
		return transport, nil
	}

	cert, certErr := p.ReadFile(p.API.ClientCert)
	key, keyErr := p.ReadFile(p.API.ClientKey)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	config.Certificates = []tls.Certificate{pair}
	return transport, err
}

// localAddress returns the address at which this host reaches a server that listens on listen.
func localAddress(listen string) string {
	switch listen {
	case "", "*", "0.0.0.0":
		return "127.0.0.1"
	case "::":
		return "::1"
	}
	return listen
}
