package restore

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestReachedHistory(t *testing.T) {
	for written, want := range map[string]string{
		"1 0/30\n3 0/50\n4 0/20": "1 0/20", "1 0/30\n3 0/50\n4 0/40": "1 0/30\n3 0/40", "1 0/30\n3 0/50": "1 0/30\n3 0/50",
	} {
		if got := reachedHistory(must(model.ParseHistory(written))); !slices.Equal(got, must(model.ParseHistory(want))) {
			t.Errorf("reachedHistory(%q) = %v, want %q", written, got, want)
		}
	}
}

func TestRecoveryTargetSyntax(t *testing.T) {
	const segment = 1 << 20
	wal := archive.WAL{History: model.TimelineHistory{{Timeline: 16, End: archive.OpenEnded}}, SegmentSize: segment}
	r := route{wal: wal, stop: archive.Stop{Start: 2*segment - 40, End: 2 * segment}}
	s := replayer{route: r}.targetSettings()
	if s["recovery_target_timeline"] != "16" || s["recovery_target_lsn"] != "0/1FFFD8" ||
		!strings.Contains(s["restore_command"], "000000100000000000000001") {
		t.Errorf("settings: %v", s)
	}
}

// Before PostgreSQL 15.20, a base backup can hold a cut copy of a file that was replaced meanwhile.
func TestTornFilesInBackup(t *testing.T) {
	pgdata := t.TempDir()
	names := []string{"postgresql.conf", "postgresql.auto.conf", "pg_hba.conf", "pg_ident.conf", "standby.signal"}
	check(t, os.Mkdir(filepath.Join(pgdata, "global"), 0o700))
	for _, name := range append(names, "global/pg_control") {
		check(t, os.WriteFile(filepath.Join(pgdata, name), []byte("archive_command = 'torn"), 0o600))
	}
	p := replayer{baseFiles: baseFiles{dataDir: pgdata}}
	_, err := p.startRecovery(t.Context())
	if err == nil || !strings.Contains(err.Error(), "pg_control") {
		t.Errorf("recovery with a cut pg_control: %v", err)
	}
	check(t, configureRecovery(pgdata, p.recoverySettings()))
	for _, name := range names {
		if text, _ := os.ReadFile(filepath.Join(pgdata, name)); strings.Contains(string(text), "torn") {
			t.Errorf("recovery would read the backup's %s", name)
		}
	}
}
