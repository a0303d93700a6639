package writer_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func dsn(s *pgtest.Server) string {
	return fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres?target_session_attrs=read-write&sslmode=disable", s.Port)
}

func TestRowsSurviveAKill(t *testing.T) {
	t.Parallel()
	s := pgtest.Start(t, pgtest.Options{TCP: true})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	began := time.Now()
	w, err := writer.Start(ctx, writer.Config{DSN: dsn(s), Connections: 2, Interval: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	more := func(n int) {
		t.Helper()
		from := w.Report().Acknowledged
		eventually.True(t, "more rows", func() bool { return w.Report().Acknowledged >= from+n })
	}
	more(20)
	s.Kill()
	const outage = 200 * time.Millisecond
	eventually.True(t, "the outage", func() bool { return w.Failure() != nil && w.Report().SinceLast >= outage })
	s.Start()
	more(20)
	report := w.Stop()
	if all := time.Since(began); report.LongestGap < outage || report.LongestGap > all {
		t.Errorf("the longest gap is %v, want %v to %v", report.LongestGap, outage, all)
	}
	if missing, err := w.Missing(ctx); err != nil || len(missing) > 0 {
		t.Errorf("missing %v, %v", missing, err)
	}

	// Lost rows are detected.
	conn, err := pgx.Connect(ctx, dsn(s))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(ctx, "DELETE FROM pgctl_writer WHERE id IN (3, 4)"); err != nil {
		t.Fatal(err)
	}
	_ = conn.Close(ctx)
	if missing, err := w.Missing(ctx); err != nil || len(missing) != 2 {
		t.Errorf("missing %v, %v", missing, err)
	}
}

func TestStartFailsWithoutPostgres(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := writer.Start(ctx, writer.Config{DSN: "postgres://app@127.0.0.1:1/x"}); err == nil {
		t.Error("Start succeeded without PostgreSQL")
	}
}

// A commit whose wait for standbys is canceled succeeds, but can still be lost.
func TestWarningIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	s := pgtest.Start(t, pgtest.Options{TCP: true})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var paused atomic.Bool
	w, err := writer.Start(ctx, writer.Config{DSN: dsn(s), Interval: time.Millisecond, Paused: paused.Load})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := pgx.Connect(ctx, dsn(s))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	for _, sql := range []string{"ALTER SYSTEM SET synchronous_standby_names = 'absent'", "SELECT pg_reload_conf()"} {
		if _, err := conn.Exec(ctx, sql); err != nil {
			t.Fatal(err)
		}
	}
	warnings := func(n int) writer.Report {
		t.Helper()
		eventually.True(t, "commits with a warning", func() bool {
			_, err := conn.Exec(ctx, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
			return err == nil && w.Report().Warned >= n
		})
		return w.Report()
	}
	before := warnings(1) // all commits block from here on
	if after := warnings(4); after.Acknowledged != before.Acknowledged || after.Unknown < 4 {
		t.Errorf("before: %+v, after: %+v", before, after)
	}
	paused.Store(true) // otherwise Stop would wait for a blocked commit
	w.Stop()
}
