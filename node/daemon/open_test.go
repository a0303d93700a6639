package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
)

// A forged lease would let a deposed primary keep writing.
func TestRuntimeDirIsPrivate(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("PostgreSQL runs as another user only if the daemon is root")
	}
	cfg := config.Daemon{SocketDir: filepath.Join(t.TempDir(), "run") + "/"}
	dir := cfg.RuntimeDir()
	if filepath.Dir(dir) != filepath.Dir(filepath.Clean(cfg.SocketDir)) || filepath.Dir(config.GuardFile(cfg)) != dir {
		t.Errorf("runtime directory %s, guard file %s", dir, config.GuardFile(cfg))
	}
	for name, prepare := range map[string]func() error{
		"of another user": func() error { return os.Chown(dir, 1, 1) },
		"world-writable":  func() error { return os.Chmod(dir, 0o777) },
		"that is a link":  func() error { return errors.Join(os.Remove(dir), os.Symlink(t.TempDir(), dir)) },
	} {
		if err := errors.Join(os.RemoveAll(dir), makePrivateDir(dir), prepare()); err != nil {
			t.Fatal(err)
		}
		if err := makePrivateDir(dir); model.CodeOf(err) != model.CodeRefused {
			t.Errorf("a directory %s: %v", name, err)
		}
	}
}
