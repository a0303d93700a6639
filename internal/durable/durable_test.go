package durable_test

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/durable"
)

// TestOnlyFoldersAreSynced: that names last is seen in the lab, where a power loss takes what was not synced.
func TestOnlyFoldersAreSynced(t *testing.T) {
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]error{dir: nil, "/proc": nil, pipe: syscall.ENOTDIR, pipe + "-gone": syscall.ENOENT} {
		if err := durable.SyncDirs(dir, path); !errors.Is(err, want) {
			t.Errorf("%s: %v, not %v", path, err, want)
		}
	}
}
