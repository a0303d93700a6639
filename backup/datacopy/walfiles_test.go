package datacopy

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// recoverCopy copies source with all its WAL, and starts a primary on the copy.
func recoverCopy(t *testing.T, source *pgtest.Server) *pgtest.Server {
	t.Helper()
	session, err := Connect(t.Context(), source.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()

	copied := pgtest.Start(t, source.Options)
	copied.Stop()
	if err := os.RemoveAll(copied.Data); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(copied.Data, 0o700); err != nil {
		t.Fatal(err)
	}

	transfer := &Transfer{
		Target:   Target{Dir: copied.Data, Link: func(Extent) string { return "" }},
		Source:   session,
		Progress: func(int64, int64) {},
		AllWAL:   true,
	}
	if _, _, err := transfer.Run(t.Context()); err != nil {
		t.Fatal(err)
	}

	if err := os.RemoveAll(filepath.Join(copied.Data, "standby.signal")); err != nil {
		t.Fatal(err)
	}
	writeFiles(t, copied.Data, map[string]string{"recovery.signal": "", "postgresql.auto.conf": "restore_command = false"})
	err = filepath.WalkDir(copied.Data, func(path string, _ os.DirEntry, err error) error {
		pgtest.Chown(t, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	copied.Start()
	eventually.True(t, "the copy is promoted", func() bool { return copied.SQL("select pg_is_in_recovery()") == "f" })
	return copied
}

// After a restart, a delayed standby without an upstream streams only what it has replayed.
func TestCopyHasWALThatWasNotReplayed(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		primary, standby := startPair(t, version)
		primary.SQL("create table t (n int)")
		awaitReplay(t, primary, standby)
		standby.SQL("alter system set recovery_min_apply_delay = '1h'")
		standby.Stop()
		standby.Start()

		primary.SQL("insert into t values (0)")
		primary.SQL("insert into t select generate_series(1, 50000)") // several segments
		received := "select pg_last_wal_receive_lsn() >= '" + primary.SQL("select pg_current_wal_flush_lsn()") + "'"
		eventually.True(t, "the standby has received the WAL", func() bool { return standby.SQL(received) == "t" })
		primary.Kill()
		standby.Stop()
		standby.Start()

		if got := recoverCopy(t, standby).SQL("select count(*) from t"); got != "50001" {
			t.Errorf("PostgreSQL %d: the copy has %s rows", version.Major, got)
		}
	}
}

// A standby has no restartpoint on a new timeline until it has replayed a checkpoint of that.
func TestCopyBeginsOnEarlierTimeline(t *testing.T) {
	for _, version := range pgtest.Versions(t) {
		primary, successor := startPair(t, version)
		awaitReplay(t, primary, successor)
		standby := primary.StartStandby()
		standby.SQL("alter system set primary_conninfo = '" + successor.DSN() + "'")
		standby.Stop()

		primary.SQL("create table t as select generate_series(1, 50000) n") // several segments
		awaitReplay(t, primary, successor)
		primary.Kill()

		successor.SQL("select pg_promote()")
		successor.SQL("insert into t values (0)")
		standby.Start()
		awaitReplay(t, successor, standby)
		successor.Kill()

		if got := recoverCopy(t, standby).SQL("select count(*) from t"); got != "50001" {
			t.Errorf("PostgreSQL %d: the copy has %s rows", version.Major, got)
		}
	}
}
