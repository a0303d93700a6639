package durable_test

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/durable"
)

// The lab's power-loss scenarios test that the entries persist.
func TestSyncDirs(t *testing.T) {
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]error{
		dir: nil, "/proc": nil, pipe: syscall.ENOTDIR, pipe + "-gone": syscall.ENOENT,
	} {
		if err := durable.SyncDirs(dir, path); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", path, err, want)
		}
	}
}
