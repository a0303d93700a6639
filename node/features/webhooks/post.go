package webhooks

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/pgctl/pgctl/model"
)

var errNotAllowed = errors.New("a team may not reach that address; an admin can list it in the setting webhooks.allow")

// unrestricted returns a transport that reaches any address, through the proxy that the environment names, if any.
func unrestricted() *http.Transport {
	proxyFor := httpproxy.FromEnvironment().ProxyFunc()
	transport := restrictedTo(func(netip.AddrPort) bool { return true })
	transport.Proxy = func(r *http.Request) (*url.URL, error) { return proxyFor(r.URL) }
	return transport
}

// restrictedTo returns a transport for the addresses that permits accepts. It uses no proxy, which would reach others.
func restrictedTo(permits func(netip.AddrPort) bool) *http.Transport {
	// Control sees the address of each connection, so a name cannot resolve to another after the check.
	dialer := net.Dialer{Timeout: requestTimeout, Control: func(_, address string, _ syscall.RawConn) error {
		if to, err := netip.ParseAddrPort(address); err != nil || !permits(to) {
			return errNotAllowed
		}
		return nil
	}}
	return &http.Transport{
		DialContext: dialer.DialContext, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10,
		TLSHandshakeTimeout: requestTimeout, // it would outlive the request's context
	}
}

// post sends events in one request, and follows no redirect. Its error is safe to show.
func (c config) post(ctx context.Context, events []model.Event, transport *http.Transport) error {
	body, err := encode(c.format, events)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL is invalid")
	}

	id := "events_" + eventID(events[0]) + "_" + eventID(events[len(events)-1])
	now := strconv.FormatInt(time.Now().Unix(), 10)
	request.Header = http.Header{
		"Content-Type":      {"application/json"},
		"User-Agent":        {"pgctl"},
		"Webhook-Id":        {id},
		"Webhook-Timestamp": {now},
		"Webhook-Signature": {signature(c.keyBytes(), id, now, body)},
	}
	if user := request.URL.User; user != nil {
		password, _ := user.Password()
		request.SetBasicAuth(user.Username(), password)
	}

	response, err := transport.RoundTrip(request)
	if err != nil {
		return describe(err)
	}
	_ = response.Body.Close() // unread, so that a team can fetch nothing
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("the receiver answered with HTTP status %d", response.StatusCode)
	}
	return nil
}

// describe replaces an error that may quote the URL or what the other side has sent.
func describe(err error) error {
	var dns *net.DNSError
	var certificate *tls.CertificateVerificationError
	var errno syscall.Errno
	var network net.Error
	switch {
	case errors.Is(err, errNotAllowed):
		return errNotAllowed
	case errors.As(err, &dns):
		return errors.New("the name in the URL could not be resolved")
	case errors.As(err, &certificate):
		return errors.New("the receiver's certificate has expired, has another name, or is from a CA that the host " +
			"does not trust")
	case errors.As(err, &network) && network.Timeout():
		return errors.New("the receiver did not answer in time")
	case errors.As(err, &errno):
		return errno
	}
	return errors.New("the receiver did not answer in the protocol that the URL names")
}
