package control_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/control"
)

// testRewindKilled kills pg_rewind while it modifies a's data directory. That and every later Rewind must
// demand a new base backup.
func testRewindKilled(t *testing.T, a, b *node) {
	t.Helper()
	ctx := a.c.ctx
	a.must(a.sql(ctx, "select pg_promote()"))
	if _, err := a.Stop(ctx, time.Minute); err != nil {
		t.Error(err)
	}
	var begun atomic.Bool
	onStart := func() error {
		begun.Store(true)
		return nil
	}
	const limit = 4 << 20 // more than the file list, less than one WAL segment
	port, before, stuck := stallingProxy(t, b.Port, &begun, limit)
	done := make(chan error, 1)
	go func() { done <- a.Rewind(ctx, a.Upstream("127.0.0.1", port, ""), a.files(), onStart) }()
	select {
	case <-stuck:
	case err := <-done:
		t.Fatalf("rewind finished before it could be killed: %v", err)
	}
	if n := before.Load(); n > limit {
		t.Errorf("dry run fetched %d bytes, want only the file list", n)
	}
	a.must(a.KillAll(ctx))
	if err := <-done; !errors.Is(err, control.ErrReinitRequired) {
		t.Errorf("killed: %v", err)
	}
	err := a.Rewind(ctx, a.Upstream("127.0.0.1", b.Port, ""), a.files(), onStart)
	if !errors.Is(err, control.ErrReinitRequired) {
		t.Errorf("second Rewind = %v", err)
	}
}

// stallingProxy forwards connections to port and returns its own port. Once begun is set, it passes limit
// more response bytes, then stalls and closes stuck. before counts the response bytes until begun is set.
func stallingProxy(
	t *testing.T, port int, begun *atomic.Bool, limit int,
) (own int, before *atomic.Int64, stuck chan struct{}) {
	t.Helper()
	before = new(atomic.Int64)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	stuck = make(chan struct{})
	var all sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		all.Wait()
	})
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			return
		}
		defer server.Close()
		all.Go(func() {
			_, _ = io.Copy(server, client) // until either side is gone
			_ = server.Close()
		})
		part := make([]byte, 64<<10)
		sent := 0
		for {
			n, err := server.Read(part)
			if err != nil {
				return
			}
			if begun.Load() {
				sent += n
			} else {
				before.Add(int64(n))
			}
			if sent > limit {
				close(stuck)
				_, _ = io.Copy(io.Discard, server) // until the client is killed
				return
			}
			if _, err := client.Write(part[:n]); err != nil {
				return
			}
		}
	}
	all.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { forward(client) })
		}
	})
	return l.Addr().(*net.TCPAddr).Port, before, stuck
}
