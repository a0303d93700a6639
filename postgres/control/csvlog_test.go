package control_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// With csvlog enabled, all messages, including startup failures, still reach the log that pgctl reads.
func TestCSVLogKeepsTextLog(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(1)
	n.conf.Parameters["log_destination"] = "csvlog"
	c.startPrimary(n)
	n.until("be ready", running)
	n.must(n.sql(c.ctx, "do $$ begin raise log 'a word'; end $$"))
	csv := filepath.Join(filepath.Dir(n.ServerLog()), "postgresql.csv")
	for _, path := range []string{n.ServerLog(), csv} {
		eventually.True(t, "the message in "+path, func() bool { return strings.Contains(read(path), "a word") })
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
