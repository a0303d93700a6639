package control_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

// mountDisk gives n a file system of its own, and returns a function that sets how many MiB are free there.
func (n *node) mountDisk() (leave func(free int64)) {
	if err := syscall.Mount("tmpfs", n.Dir(), "tmpfs", 0, "size=500m,mode=755"); err != nil {
		n.c.t.Skip("cannot mount: ", err)
	}
	n.c.t.Cleanup(func() {
		_ = n.KillAll(context.Background()) // nothing could find its processes afterwards
		_ = syscall.Unmount(n.Dir(), syscall.MNT_DETACH)
	})
	_, err := n.WriteSecrets(n.c.secrets)
	n.must(err)

	return func(free int64) {
		space, err := userfs.Own.Space(n.Dir())
		n.must(err)
		n.must(syscall.Mount("", n.Dir(), "", syscall.MS_REMOUNT, fmt.Sprint("size=", space.Used+free<<20)))
	}
}

func TestBaseBackupYieldsItsRoom(t *testing.T) {
	a := startWithDatabase(t)
	b := a.c.node(2)
	leave := b.mountDisk()
	from := b.Upstream("127.0.0.1", a.Port, "")

	leave(70)
	if err := b.BaseBackup(a.c.ctx, from, "", nil); !errors.Is(err, model.ErrNoSpace) {
		t.Fatalf("BaseBackup = %v", err)
	}
	if _, err := os.Stat(b.PGData() + ".new"); err == nil {
		t.Error("the base backup has left its files")
	}
	_ = b.BaseBackup(a.c.ctx, from, "", func(int64, int64) { t.Error("it has started again without more room") })

	leave(200)
	b.must(b.BaseBackup(a.c.ctx, from, "", nil))
}

func TestRewindWaitsForRoom(t *testing.T) {
	a := startWithDatabase(t)
	ctx := a.c.ctx
	leave := a.c.node(2).mountDisk()
	b := a.c.standby(2, a, 1)
	b.must(b.sql(ctx, "select pg_promote()"))
	_, err := b.Stop(ctx, time.Minute)
	b.must(err)
	a.must(a.sql(ctx, "create table public.item with (fillfactor = 10) as select generate_series(1, 150000)"))
	rewind := func() error {
		return b.Rewind(ctx, b.Upstream("127.0.0.1", a.Port, ""), b.files(), func() error { return nil })
	}

	leave(50)
	if err := rewind(); !errors.Is(err, model.ErrNoSpace) || errors.Is(err, control.ErrReinitRequired) {
		t.Fatalf("Rewind = %v", err)
	}
	leave(200)
	b.must(rewind())
}
