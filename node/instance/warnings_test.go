package instance

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

func TestADiskThatFillsIsToldInTime(t *testing.T) {
	const gigabyte = 1 << 30
	for name, c := range map[string]struct {
		room func(time.Duration) uint64
		told int
	}{
		"full after four hours": {func(at time.Duration) uint64 { return uint64((4*time.Hour-at)/time.Second) << 20 }, 1},
		"WAL comes and goes":    {func(at time.Duration) uint64 { return 10*gigabyte - uint64(at/time.Second%300)*gigabyte/300 }, 0},
		"one large file":        {func(at time.Duration) uint64 { return 20*gigabyte - min(1, uint64(at/time.Hour))*2*gigabyte }, 0},
	} {
		f, told := filling{}, 0
		for at := auditEvery; at < 4*time.Hour; at += auditEvery {
			if left, news := f.look(c.room(at), at); news {
				if told++; left.Round(time.Minute) != time.Hour || at.Round(time.Minute) != 3*time.Hour {
					t.Errorf("%s: after %s it is to be full in %s", name, at, left)
				}
			}
		}
		if told != c.told {
			t.Errorf("%s: told %d times", name, told)
		}
	}
}

// A commit that is cancelled while it waits succeeds, and only its client hears the warning.
func TestCancelledCommitsAreCounted(t *testing.T) {
	b := newBench(t)
	var told []string
	b.around.RecordEvent = func(e model.Event) {
		if e.Kind == "commits.cancelled" {
			told = append(told, e.Message)
		}
	}
	s := b.started(false) // it waits for a standby that does not exist
	s.warn(b.ctx, true, time.Minute)
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(b.ctx)
	for _, table := range []string{"one", "two"} {
		commit := conn.PgConn().Exec(b.ctx, "create table public."+table+" ()")
		b.eventually("no commit waits", func() bool {
			seen, err := s.pg.Observe(b.ctx)
			return err == nil && len(seen.Waiting) > 0
		})
		if cancelled, err := conn.PgConn().CancelRequest(b.ctx), commit.Close(); cancelled != nil || err != nil {
			t.Fatal(cancelled, err)
		}
	}
	s.warn(b.ctx, true, 2*time.Minute)
	s.warn(b.ctx, true, 4*time.Minute)
	if len(told) != 1 || !strings.Contains(told[0], "standbys: 2;") {
		t.Errorf("told: %q", told)
	}
}
