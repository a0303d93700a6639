package userfs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/internal/untrusted"
)

func TestReadFile(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	err := errors.Join(os.WriteFile(at("full"), nil, 0o600), os.Truncate(at("full"), untrusted.MaxFile),
		os.WriteFile(at("sparse"), nil, 0o600), os.Truncate(at("sparse"), 400<<20),
		os.Symlink("full", at("link")), syscall.Mkfifo(at("pipe"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if data, err := Own.ReadFile(at("full")); err != nil || len(data) != untrusted.MaxFile {
		t.Errorf("a file at the limit: %d bytes, %v", len(data), err)
	}
	if _, err := Own.ReadFile(at("sparse")); !errors.Is(err, untrusted.ErrTooLarge) {
		t.Errorf("a file beyond the limit: %v", err)
	}
	if data, err := Own.ReadFilePrefix(at("sparse"), 10); err != nil || len(data) != 10 {
		t.Errorf("its prefix: %d bytes, %v", len(data), err)
	}
	for _, name := range []string{"link", "pipe", "."} {
		if _, err := Own.ReadFile(at(name)); err == nil {
			t.Errorf("%s was read", name)
		}
	}
	if _, err := Own.ReadDir(at("pipe")); err == nil {
		t.Error("a pipe was listed")
	}
	if found, err := Own.Glob(at("*l*")); err != nil || !slices.Equal(found, []string{at("full"), at("link")}) {
		t.Errorf("Glob: %q, %v", found, err)
	}
}
