package apitest

import (
	"crypto/tls"
	"testing"

	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/pki"
)

// ServePeer serves peer RPCs until the test ends, and returns the address. Every caller counts as a Raft server.
func (a *CA) ServePeer(tb testing.TB, methods map[string]peer.Method) string {
	tb.Helper()
	return a.Serve(tb, peer.Handler(methods, pki.HostOf, func(string) bool { return true }))
}

// PeerClient returns a client that calls peer RPCs as host. It is closed when the test ends.
func (a *CA) PeerClient(tb testing.TB, host string) *peer.Client {
	tb.Helper()
	config := a.Issue(tb, host)
	config.ServerName = "127.0.0.1"
	client := peer.NewClient(func(string) *tls.Config { return config }, nil)
	tb.Cleanup(client.Close)
	return client
}
