package instance

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
)

func TestDiskForecast(t *testing.T) {
	const gigabyte = 1 << 30
	for name, c := range map[string]struct {
		free func(time.Duration) uint64
		want int
	}{
		"full after four hours": {func(at time.Duration) uint64 {
			return uint64((4*time.Hour-at)/time.Second) << 20
		}, 1},
		"WAL recycling": {func(at time.Duration) uint64 {
			return 10*gigabyte - uint64(at/time.Second%300)*gigabyte/300
		}, 0},
		"one large file": {func(at time.Duration) uint64 {
			return 20*gigabyte - min(1, uint64(at/time.Hour))*2*gigabyte
		}, 0},
	} {
		f := diskForecast{}
		reported := 0
		for at := auditInterval; at < 4*time.Hour; at += auditInterval {
			if left, warn := f.update(c.free(at), at); warn {
				reported++
				if left.Round(time.Minute) != time.Hour || at.Round(time.Minute) != 3*time.Hour {
					t.Errorf("%s: after %s, forecast = %s", name, at, left)
				}
			}
		}
		if reported != c.want {
			t.Errorf("%s: got %d warnings", name, reported)
		}
	}
}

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
