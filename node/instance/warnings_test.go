package instance

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
)

// A commit that is cancelled while waiting for standbys succeeds, with a warning to its client.
func TestCancelledCommitsAreCounted(t *testing.T) {
	b := newFixture(t)
	var reported []string
	b.deps.RecordEvent = func(e model.Event) {
		if e.Kind == model.EventCommitsCancelled {
			reported = append(reported, e.Message)
		}
	}
	s := b.start(false) // commits wait for a standby that does not exist
	monitor := &riskMonitor{env: s.env}
	monitor.check(time.Minute)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(b.ctx)
	for _, table := range []string{"one", "two"} {
		commit := conn.PgConn().Exec(b.ctx, "create table public."+table+" ()")
		eventually.True(b.t, "a commit waits", func() bool {
			seen, err := s.pg.Observe(b.ctx)
			return err == nil && len(seen.WaitingCommits) > 0
		})
		if cancelled, err := conn.PgConn().CancelRequest(b.ctx), commit.Close(); cancelled != nil || err != nil {
			t.Fatal(cancelled, err)
		}
	}
	monitor.check(2 * time.Minute)
	monitor.check(4 * time.Minute)
	if len(reported) != 1 || !strings.Contains(reported[0], "standbys: 2;") {
		t.Errorf("events: %q", reported)
	}
}
