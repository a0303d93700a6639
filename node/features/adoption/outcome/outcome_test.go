package outcome

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/system/userfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, s *pgtest.Server) (*pgx.Conn, userfs.Files) {
	t.Helper()
	user := foreign.User{Credential: pgtest.Credential(t)}
	conn, err := user.Connect(t.Context(), s.Data, nil, "postgres")
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn, user.Files()
}

func TestEachChangeIsSeen(t *testing.T) {
	s := pgtest.Start(t, pgtest.Options{TCP: true})
	s.SQL("create role app login password 'first'")
	conn, files := connect(t, s)
	record := func() Appearance {
		a, err := Record(t.Context(), Server{Conn: conn, Files: files, MemberSlots: []string{"db_2"}})
		must(t, err)
		return a
	}
	addRules := func(lines string) {
		text, err := os.ReadFile(s.Data + "/pg_hba.conf")
		must(t, err)
		must(t, os.WriteFile(s.Data+"/pg_hba.conf", append(text, lines...), 0o600))
	}
	if got := record().Traits[Listeners]; got != "127.0.0.1" {
		t.Errorf("the server listens on %q", got)
	}

	for _, c := range []struct{ sql, rules, want string }{
		{sql: "alter system set statement_timeout = '7s'", want: "statement_timeout"}, // which the session overrides
		{sql: "alter system set geqo = true"},
		{sql: "alter role app password 'second'", want: "password of role app"},
		{sql: "alter role app createdb", want: Role("app")},
		{sql: "alter system set deadlock_timeout = '1000ms'"},
		{sql: "create role pgctl_new login; create role other login"},
		{sql: "select pg_create_physical_replication_slot('tool')", want: Slots},
		{sql: "select pg_create_physical_replication_slot(name) from unnest('{db_2,pgctl_a}'::text[]) name"},
		{sql: "create extension pgcrypto", want: Extensions},
		{rules: "local all pgctl trust\nlocal all all reject\n"},
		{rules: "host all app 10.0.0.0/8 md5\n", want: HBA},
	} {
		before := record()
		addRules(c.rules)
		s.SQL(c.sql + ";")

		var subjects []string
		for _, d := range Compare(before, record()) {
			subjects = append(subjects, d.Subject)
		}
		if got := strings.Join(subjects, ", "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestTrial(t *testing.T) {
	archive := pgtest.TempDir(t)
	pgtest.Chown(t, archive)
	settings := []string{"archive_mode=on", "archive_command=cp %p " + archive + "/%f"}
	primary := pgtest.Start(t, pgtest.Options{Settings: settings})
	conn, files := connect(t, primary)
	primary.SQL("create table first (); select pg_switch_wal()")

	var baseline Baseline
	eventually.True(t, "the archive works", func() (works bool) {
		baseline, _ = Measure(t.Context(), conn, files, true)
		return baseline.Archives
	})
	trial := Trial{Baseline: baseline}
	eventually.NoError(t, "the trial passes", func() error { return trial.Try(t.Context(), conn, files) })

	standby := primary.StartStandby()
	onStandby, _ := connect(t, standby)
	wantFailure := func(trial *Trial, conn *pgx.Conn, want string) {
		t.Helper()
		eventually.True(t, want, func() bool {
			return strings.Contains(fmt.Sprint(trial.Try(t.Context(), conn, files)), want)
		})
	}
	wantFailure(&trial, onStandby, "copied anew")

	must(t, os.RemoveAll(archive))
	trial = Trial{Baseline: baseline}
	wantFailure(&trial, conn, "has not archived")
	eventually.True(t, "the command has failed", func() bool {
		return primary.SQL("select failed_count > 0 from pg_stat_archiver") == "t"
	})
	wantFailure(&trial, conn, "has not archived")

	baseline, err := Measure(t.Context(), onStandby, files, true)
	must(t, err)
	trial = Trial{Baseline: baseline}
	eventually.NoError(t, "the standby streams", func() error { return trial.Try(t.Context(), onStandby, files) })
	primary.Kill()
	wantFailure(&trial, onStandby, "does not stream")
}

func TestIsReachableByAll(t *testing.T) {
	dir := pgtest.TempDir(t)
	socket := filepath.Join(dir, "socket")
	for _, c := range []struct {
		mode         os.FileMode
		exists, want bool
	}{{0o755, false, false}, {0o755, true, true}, {0o711, true, true}, {0o750, true, false}} {
		if c.exists {
			must(t, os.WriteFile(socket, nil, 0o600))
		}
		must(t, os.Chmod(dir, c.mode))
		if got := IsReachableByAll(userfs.Own, socket); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
