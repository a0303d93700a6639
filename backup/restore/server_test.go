package restore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// A segment can go bad between the check of a route and its replay.
func TestRecoveryFailureNamesDamagedWAL(t *testing.T) {
	const segmentSize = 1 << 20
	pg := pgtest.Start(t, pgtest.Options{})
	pg.Stop()
	check(t, os.WriteFile(filepath.Join(pg.Data, "recovery.signal"), nil, 0o644))
	pgtest.Chown(t, filepath.Join(pg.Data, "recovery.signal"))
	log, exit := pg.Command("postgres", "-D", pg.Data, "-k", pg.Dir,
		"--listen_addresses=",
		"--recovery_target_timeline=current",
		"--restore_command=exit 200",
	).CombinedOutput()

	dir := t.TempDir()
	history := model.TimelineHistory{{Timeline: 1, End: archive.OpenEnded}}
	s := &server{err: exit, wal: archive.WAL{Store: archive.Dir(dir), History: history, SegmentSize: segmentSize}}
	s.readLog(bytes.NewReader(log))
	if s.unread == "" {
		t.Fatalf("no segment was found in the log:\n%s", log)
	}

	key := archive.Key(s.unread)
	check(t, archive.Push(s.wal.Store, filepath.Join(pg.Data, "pg_wal", s.unread)))
	if err := s.recoveryError(t.Context()); errors.Is(err, model.ErrDamaged) {
		t.Errorf("with a sound segment: %v", err)
	}

	check(t, os.Truncate(filepath.Join(dir, key), segmentSize/2))
	if err := s.recoveryError(t.Context()); !slices.Equal(repository.DamagedFiles(err), []string{key}) {
		t.Errorf("with a truncated segment: %v", err)
	}
}
