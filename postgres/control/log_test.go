package control

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Rotation bounds the log size, and the writer's descriptor stays valid. On tmpfs the log is truncated; on a
// disk only the copied part is removed.
func TestRotateLogs(t *testing.T) {
	const maxLogSize = 1 << 20
	i := &Handle{
		Options: Options{Data: t.TempDir(), Name: "shop-0", Incarnation: "abcdefgh"},
		uid:     os.Getuid(), gid: os.Getgid(),
	}
	if err := os.MkdirAll(filepath.Dir(i.ServerLog()), 0o755); err != nil {
		t.Fatal(err)
	}
	log, err := os.OpenFile(i.ServerLog(), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	write := func(text string) {
		t.Helper()
		if _, err := log.WriteString(text + "\n"); err != nil {
			t.Fatal(err)
		}
	}
	for round := range 3 {
		write("first")
		if err := i.RotateLogs(maxLogSize); err != nil || (round == 0 && len(logFiles(t, i)) != 1) {
			t.Fatalf("a short log: %v, %v", err, logFiles(t, i))
		}
		if err := log.Truncate(maxLogSize + 5); err != nil {
			t.Fatal(err)
		}
		if err := i.RotateLogs(maxLogSize); err != nil {
			t.Fatal(err)
		}
		write("last")
		text, err := os.ReadFile(i.ServerLog())
		if err != nil || len(text) > 2*logBlock || !strings.HasSuffix(string(text), "last\n") {
			t.Errorf("%d bytes are left: %v", len(text), err)
		}
	}
	if found := logFiles(t, i); len(found) != 2 {
		t.Errorf("log files = %v, want 2", found)
	}

	write(strings.Repeat("flood\n", maxLogSize) + "end")
	if err := i.RotateLogs(maxLogSize); err != nil {
		t.Fatal(err)
	}
	kept, err := os.ReadFile(i.ServerLog() + ".1")
	if err != nil || len(kept) != maxLogSize || !strings.HasSuffix(string(kept), "end\n") {
		t.Errorf("%d bytes of a flood are kept: %v", len(kept), err)
	}
}

func logFiles(t *testing.T, i *Handle) []string {
	t.Helper()
	found, err := filepath.Glob(i.ServerLog() + "*")
	if err != nil {
		t.Fatal(err)
	}
	return found
}
