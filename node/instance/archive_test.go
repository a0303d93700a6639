package instance

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/archive"
)

// A primary reports when archiving stalls and when the backlog is about to fill its disk.
func TestArchiveHealth(t *testing.T) {
	const mb = 1 << 20
	a := archiveHealth{}
	backlog := func(from model.LSN, files int, size int64) archive.Backlog {
		return archive.Backlog{From: from, Files: files, Bytes: size * mb, Free: 900 * mb}
	}
	for _, c := range []struct {
		at        time.Duration
		backlog   archive.Backlog
		lastError string
		critical  bool
		want      []string // parts of the failure text; nil if healthy
	}{
		{time.Second, archive.Backlog{From: 1, Files: 900, Bytes: 900 * mb, Free: mb}, "", false, nil}, // first sample
		{2 * time.Second, backlog(2, 0, 0), "", false, nil},
		{4 * time.Second, backlog(2, 1, 16), "no such file", false, nil},
		{
			9 * time.Second, backlog(2, 2, 32), "no such file", false,
			[]string{"for 7s", "2 files (32 MiB)", "no such file"},
		},
		{9 * time.Second, backlog(2, 2, 32), "", false, nil},
		{102 * time.Second, backlog(2, 2, 20), "", false, []string{"for 1m40s", "PostgreSQL log", "full in 75 minutes"}},
		{102 * time.Second, backlog(3, 9, 100), "", true, []string{"more slowly than it is written", "full in 15 minutes"}},
		{103 * time.Second, backlog(9, 0, 0), "", false, nil},
	} {
		a.update(c.at, c.backlog, c.lastError)
		if a.critical != c.critical || (a.failure == "") != (c.want == nil) {
			t.Errorf("after %s: failure = %q, critical = %v", c.at, a.failure, a.critical)
		}
		for _, part := range c.want {
			if !strings.Contains(a.failure, part) {
				t.Errorf("after %s: %q does not contain %q", c.at, a.failure, part)
			}
		}
	}
}

// Neither a promotion nor a backlog that was given up counts as a recovery.
func TestArchivingRecoversOnlyByArchiving(t *testing.T) {
	var events []string
	var now time.Duration
	pg := newFixture(t).open().pg
	a := &archiver{env: env{
		pg:          pg,
		log:         slog.New(slog.DiscardHandler),
		now:         func() time.Duration { return now },
		recordEvent: func(e model.Event) { events = append(events, e.Kind.String()) },
	}}
	sample := func(files int, lastError, want string) {
		t.Helper()
		events = nil
		now += archiveErrorTimeout
		a.state.repository.update(now, archive.Backlog{From: 1, Files: files, Free: 1 << 40}, lastError)
		if err := a.Reconcile(t.Context(), node.Task{}); err != nil || strings.Join(events, " ") != want {
			t.Errorf("after %s: events = %v, error = %v; want %q", now, events, err, want)
		}
	}

	sample(5, "away", "")
	sample(5, "away", "archive.failing")

	var task node.Task
	task.Cluster.Spec.Backup.Repository.URL = "file:///away"
	a.prepareForPromotion(task)
	sample(5, "", "")
	sample(5, "away", "archive.failing")

	sample(0, "away", "")
	sample(0, "", "archive.recovered")
}
