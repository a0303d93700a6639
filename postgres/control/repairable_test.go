package control_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/wal"
)

// startWithDatabase returns a primary with the database shop.
func startWithDatabase(t *testing.T) *node {
	t.Helper()
	c := newCluster(t, pgtest.Oldest(t))
	a := c.node(1)
	c.startPrimary(a)
	a.must(a.sql(c.ctx, "create database shop"))
	return a
}

// createSpace creates the tablespace space, inside the data directory.
func (n *node) createSpace() {
	n.c.t.Helper()
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(n.c.ctx)
	for _, sql := range []string{"set allow_in_place_tablespaces = on", "create tablespace space location ''"} {
		_, err := conn.Exec(n.c.ctx, sql)
		n.must(err)
	}
}

// pg_rewind removes the directory of a template that its source has dropped, and replay then copies that directory.
func TestRewindOverCopiedDatabase(t *testing.T) {
	a := startWithDatabase(t)
	ctx := a.c.ctx
	b := a.c.standby(2, a, 1)
	b.must(b.sql(ctx, "select pg_promote()"))
	_, err := b.Stop(ctx, time.Minute)
	b.must(err)

	a.must(a.sql(ctx, "create database renewed template shop strategy file_copy"))
	a.must(a.sql(ctx, "drop database shop"))
	err = b.Rewind(ctx, b.Upstream("127.0.0.1", a.Port, ""), b.files(), func() error { return nil })
	if !errors.Is(err, control.ErrReinitRequired) || !errors.Is(err, wal.ErrUnrepairable) {
		t.Errorf("Rewind = %v", err)
	}
}

func TestBaseBackupOfMovingDatabase(t *testing.T) {
	a := startWithDatabase(t)
	ctx := a.c.ctx
	a.createSpace()
	b := a.c.node(2)

	port := pausingProxy(t, a.Port, func() {
		if err := a.sql(ctx, "alter database shop set tablespace space"); err != nil {
			t.Error(err)
		}
	})
	from := b.Upstream("127.0.0.1", port, "")
	if err := b.BaseBackup(ctx, from, "", nil); !errors.Is(err, wal.ErrUnrepairable) {
		t.Fatalf("BaseBackup = %v", err)
	}
	b.must(b.BaseBackup(ctx, from, "", nil))
}

// pausingProxy forwards connections to port and returns its own port. It calls meanwhile once, and holds up the first
// connection that has received a megabyte until that returns.
func pausingProxy(t *testing.T, port int, meanwhile func()) int {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		all.Wait()
	})

	var once sync.Once
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			return
		}
		all.Go(func() {
			_, _ = io.Copy(server, client) // until either side is gone
			_ = server.Close()
		})
		if _, err := io.CopyN(client, server, 1<<20); err == nil {
			once.Do(meanwhile)
			_, _ = io.Copy(client, server)
		}
	}
	all.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			all.Go(func() { forward(client) })
		}
	})
	return l.Addr().(*net.TCPAddr).Port
}
