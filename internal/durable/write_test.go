package durable_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/durable"
)

func wantContent(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s contains %q (%v), want %q", path, got, err, want)
	}
}

func TestFailedWriteKeepsOldFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "state")
	if err := durable.WriteFile(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	_, err := durable.WriteFunc(path, func(w io.Writer) (int64, error) {
		_, _ = io.WriteString(w, "partial")
		return 0, syscall.ENOSPC
	})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("error = %v, want ENOSPC", err)
	}
	wantContent(t, path, "old")
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("temporary file left behind: %v", entries)
	}
}

func TestWriteReplacesSymlinks(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "state")
	other := filepath.Join(dir, "other")
	err := errors.Join(
		durable.WriteFile(other, []byte("other")), os.Symlink(other, path), os.Symlink(other, path+".tmp"),
		durable.Options{TempSuffix: ".tmp", Mode: 0o666}.WriteFile(path, []byte("new")),
	)
	if err != nil {
		t.Fatal(err)
	}
	wantContent(t, path, "new")
	wantContent(t, other, "other")
	for name, want := range map[string]os.FileMode{path: 0o666, other: 0o600} {
		if info, err := os.Lstat(name); err != nil || info.Mode() != want {
			t.Errorf("Lstat(%s) = %v, %v; want mode %v", name, info, err, want)
		}
	}
}
