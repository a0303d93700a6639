package control_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// With csvlog enabled, all messages, including startup failures, still reach the log that pgctl reads.
func TestCSVLogKeepsTextLog(t *testing.T) {
	c := newCluster(t, versions(t)[0])
	n := c.node(1)
	n.conf.Parameters["log_destination"] = "csvlog"
	n.must(n.Init(c.ctx, nil))
	c.startPrimary(n)
	n.until("be ready", running)
	n.must(n.sql(c.ctx, "do $$ begin raise log 'a word'; end $$"))
	csv := filepath.Join(filepath.Dir(n.ServerLog()), "postgresql.csv")
	for _, path := range []string{n.ServerLog(), csv} {
		deadline := time.Now().Add(10 * time.Second)
		for ; !strings.Contains(read(path), "a word"); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("message missing from %s:\n%s", path, read(path))
			}
		}
	}
	if clean, err := n.Stop(c.ctx, time.Minute); err != nil || !clean {
		t.Fatalf("Stop = %v, %v; want a clean shutdown", clean, err)
	}
	n.must(os.Rename(filepath.Join(n.PGData(), "pg_xact"), filepath.Join(n.PGData(), "pg_xact.away")))
	err := n.Start(c.ctx)
	if err == nil {
		for !strings.Contains(n.StartupFailure().Error(), "pg_xact") && c.ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		err = n.StartupFailure()
	}
	if !strings.Contains(err.Error(), "pg_xact") {
		t.Errorf("startup error does not mention pg_xact: %v", err)
	}
}

func read(path string) string {
	text, _ := os.ReadFile(path) // it may not be there yet
	return string(text)
}
