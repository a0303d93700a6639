package control_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestCSVLogKeepsTextLog: a server whose messages are wanted as CSV, too, goes on to say everything in the one file
// that pgctl reads, also why it does not start.
func TestCSVLogKeepsTextLog(t *testing.T) {
	c := newCluster(t, versions(t)[0])
	n := c.node(1)
	n.conf.Parameters["log_destination"] = "csvlog"
	n.must(n.Init(c.ctx, nil))
	c.startPrimary(n)
	n.until("rest", running)
	n.must(n.sql(c.ctx, "do $$ begin raise log 'a word'; end $$"))
	csv := filepath.Join(filepath.Dir(n.ServerLog()), "postgresql.csv")
	for _, path := range []string{n.ServerLog(), csv} {
		for end := time.Now().Add(10 * time.Second); !strings.Contains(read(path), "a word"); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s has only:\n%s", path, read(path))
			}
		}
	}
	if clean, err := n.Stop(c.ctx, time.Minute); err != nil || !clean {
		t.Fatalf("stopped in order: %v, %v", clean, err)
	}
	n.must(os.Rename(filepath.Join(n.PGData(), "pg_xact"), filepath.Join(n.PGData(), "pg_xact.away")))
	err := n.Start(c.ctx)
	if err == nil {
		for err = n.Ended(); !strings.Contains(err.Error(), "pg_xact") && c.ctx.Err() == nil; err = n.Ended() {
			time.Sleep(10 * time.Millisecond)
		}
	}
	if !strings.Contains(err.Error(), "pg_xact") {
		t.Errorf("why it does not start: %v", err)
	}
}

func read(path string) string {
	text, _ := os.ReadFile(path) // it may not be there yet
	return string(text)
}
