package kube

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api/client"
)

// A request to a host that loses power moves on to the next daemon before its pass times out.
func TestSilentHost(t *testing.T) {
	t.Parallel()
	silent := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		<-t.Context().Done()
	}))
	silent.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if raw, err := conn.(*net.TCPConn).SyscallConn(); err == nil && state == http.StateActive {
			dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET}}
			_ = raw.Control(func(fd uintptr) {
				if err := unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll); err != nil {
					t.Logf("cannot drop packets, so the connection is closed instead: %v", err)
					_ = unix.Shutdown(int(fd), unix.SHUT_RDWR)
				}
			})
		}
	}
	silent.Start()
	t.Cleanup(silent.Close)
	working := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}")
	}))
	defer working.Close()

	token := filepath.Join(t.TempDir(), "acme")
	must(t, os.WriteFile(token, []byte("token"), 0o600))
	c, err := teamClient(client.Config{Addresses: []string{silent.URL, working.URL}}, token)
	must(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), passTimeout)
	defer cancel()
	_, err = c.Caller(ctx)
	must(t, err)
}
