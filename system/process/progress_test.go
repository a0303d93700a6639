package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
)

// Progress counts the I/O of a process that has the startup process's title and runs in the data directory.
func TestProgress(t *testing.T) {
	dir := t.TempDir()
	binary, err := os.ReadFile("/bin/dd")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "postgres"), binary, 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(filepath.Join(dir, "postgres"), "if=/dev/zero", "of=/dev/null", "bs=4k")
	c.Args[0] = "postgres: shop-0: startup recovering"
	c.Dir = dir
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Process.Signal(os.Kill); _ = c.Wait() }()
	var seen uint64
	eventually.True(t, "progress", func() bool {
		before := seen
		seen = max(seen, Local{}.Progress(dir))
		return before > 0 && seen > before
	})
	if other := (Local{}).Progress(t.TempDir()); other != 0 {
		t.Errorf("another directory shows %d", other)
	}
}
