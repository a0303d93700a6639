package reserve

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// newDisk mounts a file system on which jobs may take the given MiB.
func newDisk(t *testing.T, room int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", 64+room)); err != nil {
		t.Skip("cannot mount: ", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

func TestNeedsOnOneDiskAddUp(t *testing.T) {
	data := newDisk(t, 10)
	beside := filepath.Join(data, "tablespace")
	if err := os.Mkdir(beside, 0o700); err != nil {
		t.Fatal(err)
	}

	if err := (Job{}).Check(Need{data: 6 << 20, newDisk(t, 10): 6 << 20, newDisk(t, 0): 0}); err != nil {
		t.Errorf("on separate disks: %v", err)
	}
	if err := (Job{}).Check(Need{data: 6 << 20, beside: 6 << 20}); !errors.Is(err, model.ErrNoSpace) {
		t.Errorf("on one disk: %v", err)
	}
}

// The error names the disk that fills, and not the tablespace that was full all along.
func TestWatchFollowsLinks(t *testing.T) {
	for _, link := range []string{"pg_wal", "pg_tblspc/16400", "pg_tblspc/_/1"} {
		pgdata := newDisk(t, 100)
		full := newDisk(t, 0)
		filling := newDisk(t, 2)
		err := errors.Join(os.MkdirAll(filepath.Join(pgdata, "pg_tblspc/_"), 0o700),
			os.Symlink(full, filepath.Join(pgdata, "pg_tblspc/1")), os.Symlink(filling, filepath.Join(pgdata, link)))
		if err != nil {
			t.Fatal(err)
		}

		ctx, end := Job{}.Watch(t.Context(), pgdata)
		if err := os.WriteFile(filepath.Join(filling, "file"), make([]byte, 3<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}
		if err := end(ctx.Err()); !errors.Is(err, model.ErrNoSpace) || !strings.Contains(model.Message(err), filling) {
			t.Errorf("%s: %v", link, err)
		}
	}
}
