package e2e

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
)

// newQuietStory returns a cluster with one instance and one backup, in which nothing commits by itself.
func newQuietStory(t *testing.T, name, version, repository string) *backupStory {
	t.Helper()
	s := &backupStory{t: t, name: name, version: version, backup: "repository: " + repository}
	apply(t, strings.Replace(s.manifest(name, 1), "postgresql: {", "postgresql: {parameters: {autovacuum: 'off'}, ", 1))
	s.waitIdle(name, 1)
	s.expect(name, "current_setting('autovacuum')", "off")
	return s
}

// addDatabase creates a database with the numbers up to 10.
func (s *backupStory) addDatabase(name string) {
	s.t.Helper()
	s.exec(s.superuser(s.name), "create database "+name)
	s.insertUpTo(s.superuser(s.name)+" dbname="+name, 10)
}

func (s *backupStory) restoreAs(name string, args ...string) (string, error) {
	return runCLI("", append([]string{"clone", s.name, name, "--timeout=100s"}, args...)...)
}

// No commit follows either target: one precedes DROP DATABASE, and the other the stop of the cluster.
func TestRestoreToQuietTime(t *testing.T) {
	rareCase(t, "backup")

	s := newQuietStory(t, "quiet", "15", archiveDir(t))
	s.addDatabase("books")
	beforeDrop := s.query(s.superuser(s.name), "clock_timestamp()")
	s.exec(s.superuser(s.name), "drop database books")
	if out, err := s.restoreAs("undropped", "--to-time", beforeDrop); err != nil || strings.Contains(out, "DROP") {
		t.Fatalf("restoring to before the drop: %v\n%s", err, out)
	}
	waitForResult(t, s.superuser("undropped")+" dbname=books", countNumbers, "10 up to 10")
	all := getJSON[[]model.Operation](t, "operation", "list", "undropped")
	if !slices.ContainsFunc(all, func(op model.Operation) bool { return strings.Contains(op.Result, "last commit at") }) {
		t.Errorf("the result lacks the last commit: %#v", all)
	}

	s.insertUpTo(dsn(t, s.name), 20)
	beforeStop := s.query(s.superuser(s.name), "clock_timestamp()")
	if out, err := runCLI(s.manifest(s.name, 0), "apply", "-f", "-", "--yes"); err != nil {
		t.Fatalf("stopping: %v\n%s", err, out)
	}
	if out, err := s.restoreInPlace("--to-lsn", "FF/0"); err == nil || !strings.Contains(out, "beyond") ||
		instanceFiles(t, s.name, "*.replaced") != 0 {
		t.Fatalf("restoring to beyond the stop: %v\n%s", err, out)
	}
	s.mustRestoreInPlace("--to-time", beforeStop)
	apply(t, s.manifest(s.name, 1))
	waitForResult(t, dsn(t, s.name), countNumbers, "20 up to 20")
}

// The repository goes away while a restore without a target fetches its WAL.
func TestRestoreLosesItsRepository(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newQuietStory(t, "ledger", "15", repository)
	target := s.superuser(s.name)
	for n := range 100 {
		s.insertUpTo(target, n+1)
		s.exec(target, "select pg_switch_wal()")
	}
	mustRun(t, "clone", s.name, "copy", "--wait=false")
	for deadline := time.Now().Add(waitTimeout); instanceFiles(t, "copy", "*/pgdata.new/pgctl_spool/0*") == 0; {
		if time.Sleep(10 * time.Millisecond); time.Now().After(deadline) {
			t.Fatal("no WAL is being fetched")
		}
	}
	if err := os.Rename(repository, repository+"-away"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the attempt has failed", func() (bool, string) {
		out, _ := runCLI("", "events", "copy")
		return strings.Contains(out, repository+": no such file"), out
	})
	if err := os.Rename(repository+"-away", repository); err != nil {
		t.Fatal(err)
	}
	waitForResult(t, s.superuser("copy"), countNumbers, "100 up to 100")
}

// A commit at the target lies within DROP DATABASE, and another database was invalid before the backup.
func TestRestoreDuringDropDatabase(t *testing.T) {
	rareCase(t, "backup")

	s := newQuietStory(t, "dropping", installNewest(t), archiveDir(t))
	target := s.superuser(s.name)
	const invalidate = "update pg_database set datconnlimit = -2 where datname = "
	s.addDatabase("books")
	s.addDatabase("broken")
	s.exec(target, invalidate+"'broken'")
	mustRun(t, "backup", "create", s.name)

	// The drop marks the database as invalid, and then waits for a checkpoint.
	pid := s.query(target, "(select pid from pg_stat_activity where backend_type = 'checkpointer')")
	checkpointer, _ := strconv.Atoi(pid)
	if checkpointer == 0 || syscall.Kill(checkpointer, syscall.SIGSTOP) != nil {
		t.Fatal("cannot stop the checkpointer")
	}
	defer func() { _ = syscall.Kill(checkpointer, syscall.SIGCONT) }()
	dropped := make(chan error, 1)
	go func() {
		conn, err := pgx.Connect(t.Context(), target)
		if err == nil {
			_, err = conn.Exec(t.Context(), "drop database books")
			_ = conn.Close(t.Context())
		}
		dropped <- err
	}()
	waitForResult(t, target, "select datconnlimit from pg_database where datname = 'books'", "-2")
	s.insertUpTo(target, 30)
	during := s.query(target, "clock_timestamp()")
	_ = syscall.Kill(checkpointer, syscall.SIGCONT)
	if err := <-dropped; err != nil {
		t.Fatal(err)
	}

	out, err := s.restoreAs("undropped", "--to-time", during)
	if err != nil || !containsAll(out, []string{"unfinished DROP DATABASE books", "database broken is invalid"}) {
		t.Fatalf("restoring: %v\n%s", err, out)
	}
	waitForResult(t, s.superuser("undropped"), countNumbers, "30 up to 30")
	waitForResult(t, s.superuser("undropped")+" dbname=books", countNumbers, "10 up to 10")
	mustRun(t, "backup", "verify", s.name)

	s.exec(target, invalidate+"'app'")
	eventually(t, "the status names the declared database", func() (bool, string) {
		out, _ := runCLI("", "status", s.name)
		return strings.Contains(out, "invalid database: app"), out
	})
}
