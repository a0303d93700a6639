package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// writeAsCopy runs a copy of the primary's files, which archives as the original does, and lets it commit the number
// -1. With promote, it does so on a new timeline.
func (s *backupStory) writeAsCopy(promote bool) {
	t := s.t
	t.Helper()
	primary, host := primaryOf(t, s.name)
	archiveCommand := s.query(s.superuser(s.name), "current_setting('archive_command')")
	archiveCommand = regexp.MustCompile(` '?--error-file'? \S+`).ReplaceAllString(archiveCommand, "")

	original, _ := filepath.Glob(filepath.Join(testbed.dir, host, "data/instances", primary, "*/pgdata"))
	dir := filepath.Join(archiveDir(t), "copy")
	resume := suspendHosts(t, []string{host})
	out, err := exec.Command("cp", "--archive", "--dereference", original[0], dir).CombinedOutput()
	resume()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	script := `bin=/usr/lib/postgresql/15/bin
		rm postmaster.pid
		echo 'local all all trust' > pg_hba.conf
		printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$PWD'" 'archive_mode = on' \
			'hot_standby = on' 'max_connections = 1000' 'max_worker_processes = 100' 'max_wal_senders = 100' \
			'max_prepared_transactions = 100' "archive_command = '$ARCHIVE'" > postgresql.conf
		: > postgresql.auto.conf
		[ $PROMOTE = false ] || touch standby.signal
		$bin/pg_ctl start -D . -l log
		trap '$bin/pg_ctl stop -D . -m immediate' EXIT
		[ $PROMOTE = false ] || $bin/pg_ctl promote -D .
		$bin/psql -h "$PWD" -U pgctl app -c 'insert into numbers values (-1)' -c 'select pg_switch_wal()'
		for i in $(seq 600); do
			sleep 0.1
			ls pg_wal/archive_status | grep -q ready || exit 0
		done
		cat log; exit 1`
	info, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	owner, _ := info.Sys().(*syscall.Stat_t)
	copied := exec.Command("sh", "-ec", script)
	copied.Dir = dir
	copied.Env = append(os.Environ(), fmt.Sprint("PROMOTE=", promote),
		"ARCHIVE="+strings.ReplaceAll(archiveCommand, "'", "''"))
	if int(owner.Uid) != os.Getuid() {
		copied.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	}
	if out, err := copied.CombinedOutput(); err != nil {
		t.Fatalf("the copy: %v\n%s", err, out)
	}
}

// awaitQuietWAL waits until the primary will write nothing more. The background writer of PostgreSQL 15 logs the
// running transactions up to 15 s after the last write, and may sleep for 10 s before it looks.
func (s *backupStory) awaitQuietWAL() {
	s.t.Helper()
	position := func() string { return s.query(s.superuser(s.name), "pg_current_wal_insert_lsn()") }
	eventuallyWithin(s.t, 2*waitTimeout, "the primary writes no WAL", func() (bool, string) {
		before := position()
		time.Sleep(26 * time.Second)
		after := position()
		return after == before, "from " + before + " to " + after
	})
}

// runPrinted runs the first command in a text that begins with the given words, and returns its output.
func runPrinted(t *testing.T, text, words string, options ...string) string {
	t.Helper()
	const argument = `( (--series \S+|--to \S+|--allow-data-loss|[a-z]+-aside))*`
	command := regexp.MustCompile(regexp.QuoteMeta("pgctl "+words) + argument).FindString(text)
	if command == "" {
		t.Fatalf("pgctl %s is not printed:\n%s", words, text)
	}

	out := mustRun(t, append(strings.Fields(strings.TrimRight(command, ";,"))[1:], options...)...)
	t.Logf("$ %s\n%s", command, out)
	return out
}

// printedStatus waits for a problem, and returns the output of pgctl status.
func (s *backupStory) printedStatus(code model.ProblemCode) string {
	s.t.Helper()
	s.awaitStatus("the status has the problem "+string(code), func(status api.ClusterStatus) bool {
		return hasProblem(status, code)
	})
	out, _ := runCLI("", "status", s.name) // the exit status tells the health
	s.t.Logf("$ pgctl status %s\n%s", s.name, out)
	return out
}

// checkClone restores a clone with the given options, compares its numbers, and deletes it.
func (s *backupStory) checkClone(want string, options ...string) {
	s.t.Helper()
	mustRun(s.t, append([]string{"clone", s.name, "look"}, options...)...)
	waitForResult(s.t, dsn(s.t, "look"), countNumbers, want)
	purgeCluster(s.t, "look")
	eventually(s.t, "the name of the clone is free", func() (bool, string) {
		detail, err := tryJSON[api.ClusterDetail]("show", "look")
		return err != nil, toJSON(detail.Cluster.Deleted)
	})
}

// checkSetAside runs the printed command that reads what was set aside, and compares the numbers there.
func (s *backupStory) checkSetAside(printed, want string) {
	s.t.Helper()
	runPrinted(s.t, printed, "clone "+s.name)
	waitForResult(s.t, dsn(s.t, s.name+"-aside"), countNumbers, want)
	purgeCluster(s.t, s.name+"-aside")
}

func eventsOfKind(t *testing.T, cluster string, kind model.EventKind) []model.Event {
	t.Helper()
	return slices.DeleteFunc(events(t, cluster), func(e model.Event) bool { return e.Kind != kind })
}

// A copy archives a timeline of its own. The cluster's restores and promotions avoid it, and once it is set aside, it
// outlasts the backup that it shares with the cluster.
func TestCopyArchivesAnotherTimeline(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newBackupStory(t, "orders", "15", "maxDataLoss: 5s, repository: "+repository)
	s.awaitRestorable(s.commitUpTo(10), 1)
	s.writeAsCopy(true)
	during := s.commitUpTo(20)

	status := s.printedStatus("second-writer")
	found := eventsOfKind(t, s.name, model.EventRevertRepository)
	if len(found) != 1 || found[0].Details.DivergedWAL.Timeline != 2 {
		t.Errorf("the events are %s", toJSON(found))
	}
	wantOutput(t, mustFail(t, "", "backup", "create", s.name), "pgctl backup set-aside orders")
	s.checkClone("20 up to 20")

	mustRun(t, "switchover", s.name, "--yes")
	waitForResult(t, s.superuser(s.name), "select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)", "00000003")
	s.commitUpTo(30)

	printed := runPrinted(t, status, "backup set-aside orders")
	s.awaitRestorable(s.commitUpTo(40), 1)
	s.checkClone("20 up to 20", "--to-time", during.Format(time.RFC3339Nano))

	shared := s.backups().Backups[0].ID
	for range 2 { // as many as it keeps
		mustRun(t, "backup", "create", s.name, "--full")
	}
	if oldest := s.waitIdle(s.name, 2).Backups[0].ID; oldest == shared {
		t.Fatalf("backup %s has not expired", shared)
	}
	s.checkSetAside(printed, "11 up to 10")

	runPrinted(t, printed, "backup prune orders", "--confirm", s.name)
	mustRun(t, "backup", "create", s.name)
	for _, pattern := range []string{"aside*", "backup-" + shared} {
		if left, _ := filepath.Glob(filepath.Join(repository, s.name, "*", pattern)); len(left) > 0 {
			t.Errorf("the prune has left %v", left)
		}
	}
}

// A switchover comes before the check that would notice the copy, and takes the same timeline ID.
func TestSwitchoverTakesTimelineOfCopy(t *testing.T) {
	rareCase(t, "backup")

	s := newBackupStory(t, "orders", "15", "maxDataLoss: 10m, repository: "+archiveDir(t))
	s.commitUpTo(10)
	s.writeAsCopy(true)
	during := s.commitUpTo(20)
	mustRun(t, "switchover", s.name, "--yes")
	s.commitUpTo(30)

	printed := runPrinted(t, s.printedStatus("second-writer"), "backup set-aside orders")
	mustRun(t, "backup", "create", s.name)
	s.checkClone("30 up to 30")
	s.checkClone("20 up to 20", "--to-time", during.Format(time.RFC3339Nano))
	s.checkSetAside(printed, "11 up to 10")
}

// A copy takes the name of the cluster's next segment, in S3 and in a directory, which are both encrypted.
func TestCopyArchivesTheSameTimeline(t *testing.T) {
	rareCase(t, "backup")

	s, _, _ := newPairStory(t, "orders")
	apply(t, withPostgres(t, s.manifest(s.name, 2), "parameters: {autovacuum: 'off'}")) // its commits end the idle time
	s.awaitBoth(s.commitUpTo(10))
	s.awaitQuietWAL()
	s.writeAsCopy(false)
	s.awaitStatus("both repositories have a second writer", func(api.ClusterStatus) bool {
		all := s.backups()
		return all.Foreign != nil && all.SecondRepository.Foreign != nil
	})

	idle := time.Now()
	s.awaitStatus("the window passes the copy's commit", func(status api.ClusterStatus) bool {
		return latestRestorable(status).After(idle)
	})
	s.checkClone("10 up to 10", "--to-time", idle.Format(time.RFC3339Nano))

	during := s.commitUpTo(20)
	printed := runPrinted(t, s.printedStatus("archive-failing"), "backup set-aside orders")
	s.awaitBoth(s.commitUpTo(30))
	s.checkClone("20 up to 20", "--to-time", during.Format(time.RFC3339Nano))
	s.checkSetAside(printed, "11 up to 10")

	mustRun(t, "backup", "create", s.name)
	mustRun(t, "backup", "verify", s.name)
}

// newRevertStory creates a cluster, and takes snapshots of all hosts while it has the numbers up to 10.
func newRevertStory(t *testing.T) (s *backupStory, repository string, snapshot hostSnapshot) {
	t.Helper()
	s, repository = newWindowStory(t, "orders", 2)
	waitHealthy(t, s.name, 1)
	s.awaitRestorable(s.commitUpTo(10), 1)
	return s, repository, snapshotHosts(t, "dev-1", "dev-2", "dev-3", "dev-4")
}

// writeFuture commits the numbers up to 30, with a backup at 20, and returns the ID of that.
func (s *backupStory) writeFuture() (backup string) {
	s.t.Helper()
	s.commitUpTo(20)
	mustRun(s.t, "backup", "create", s.name)
	s.awaitStatus("the repository has it all", reachesNow(s.commitUpTo(30)))
	all := s.backups().Backups
	return all[len(all)-1].ID
}

func reachesNow(moment time.Time) func(api.ClusterStatus) bool {
	return func(status api.ClusterStatus) bool { return latestRestorable(status).After(moment) }
}

func (s hostSnapshot) revertAndStart(t *testing.T) {
	t.Helper()
	s.revert(t)
	startHosts(t, s.hosts...)
	waitForHosts(t)
}

// The printed restore brings back what only the repository has: first a later timeline and backup, and then, after
// another revert, the series that this restore has begun.
func TestRevertedHostsRestoreFromRepository(t *testing.T) {
	rareCase(t, "backup")

	s, _, snapshot := newRevertStory(t)
	mustRun(t, "switchover", s.name, "--yes")
	s.writeFuture()

	servers := []string{"dev-1", "dev-2", "dev-3"} // the fourth host may then notice that the store has gone back
	snapshot.revert(t, servers...)
	startHosts(t, servers...)
	waitForHosts(t)
	s.restoreAfterRevert()
	waitForResult(t, dsn(t, s.name), countNumbers, "30 up to 30")
	s.waitIdle(s.name, 1)
	s.awaitRestorable(s.commitUpTo(40), 1)

	snapshot.revertAndStart(t)
	s.restoreAfterRevert()
	waitForResult(t, dsn(t, s.name), countNumbers, "40 up to 40")
	waitHealthy(t, s.name, 1)
}

// restoreAfterRevert runs the printed restore. The primary that was reverted may have had WAL that it never archived,
// so the plan and the result both say that the last commits are uncertain.
func (s *backupStory) restoreAfterRevert() {
	s.t.Helper()
	wantOutput(s.t, s.printedStatus("repository-ahead"), "pgctl restore orders --confirm orders")
	wantOutput(s.t, mustFail(s.t, "", "restore", "orders", "--confirm", "orders"),
		"and so the restore its last commits", "accepts writes", "the data may lack its last commits")
}

// The primary's host is away while the others go back. It has commits that were never archived, so no restore may
// replace its data unasked, and it becomes the primary again when it returns.
func TestRestoreSparesAbsentInstance(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "orders", 3)
	waitHealthy(t, s.name, 2)
	s.awaitRestorable(s.commitUpTo(10), 1)
	hosts := []string{"dev-1", "dev-2", "dev-3", "dev-4"}
	snapshot := snapshotHosts(t, hosts...)
	waitHealthy(t, s.name, 2)
	s.writeFuture()

	setMode(t, repository, 0)
	s.commitUpTo(35)
	primary, absent := primaryOf(t, s.name)
	suspendHosts(t, hosts)
	killHost(t, absent)
	others := slices.DeleteFunc(hosts, func(host string) bool { return host == absent })
	snapshot.revert(t, others...)
	setMode(t, repository, 0o777|os.ModeSticky)
	startHosts(t, others...)

	wantOutput(t, s.printedStatus("repository-ahead"), "start "+primary+" first")
	wantOutput(t, mustFail(t, "", "restore", s.name, "--confirm", s.name), primary+" does not answer")

	startHosts(t, absent)
	eventually(t, "the cluster has a primary", func() (bool, string) {
		status := readStatus(t, s.name)
		if len(status.Problems) > 0 && strings.HasPrefix(status.Problems[0].Command, "pgctl failover") {
			wantOutput(t, mustFail(t, "", "restore", s.name, "--confirm", s.name), "never archived")
			runPrinted(t, status.Problems[0].Command, "failover orders", "--yes")
		}
		return status.Phase == model.Steady && status.Health != api.LevelDown, status.Summary
	})
	waitForResult(t, dsn(t, s.name), countNumbers, "35 up to 35")
}

// A restore in a test copy of the installation begins a series beside the cluster's, which goes on and warns of it.
func TestCopyBeginsAnotherSeries(t *testing.T) {
	rareCase(t, "backup")

	s, repository, snapshot := newRevertStory(t)
	mustRun(t, "restore", s.name, "--confirm", s.name) // these hosts are the copy, until they are reverted
	s.waitIdle(s.name, 1)
	series, _ := filepath.Glob(filepath.Join(repository, s.name, "*-*"))

	snapshot.revert(t)
	hidden := filepath.Join(repository, "hidden")
	if err := os.Rename(series[0], hidden); err != nil { // or the held cluster would list it as its own
		t.Fatal(err)
	}
	snapshot.revertAndStart(t)
	runPrinted(t, s.printedStatus("repository-ahead"), "failover orders", "--yes")
	if err := os.Rename(hidden, series[0]); err != nil {
		t.Fatal(err)
	}

	waitForEventKind(t, model.EventArchiveSetAside, "")
	mustRun(t, "backup", "create", s.name)
	waitForEventKind(t, model.EventArchiveSuccessor, filepath.Base(series[0]))
	s.awaitRestorable(s.commitUpTo(15), 1)
	s.checkClone("15 up to 15")
}

// The operator wants the old state. Archiving goes on by itself, and the abandoned commits and backup stay restorable.
func TestAcceptedRevertKeepsLaterBackups(t *testing.T) {
	rareCase(t, "backup")

	s, _, snapshot := newRevertStory(t)
	later := s.writeFuture()

	snapshot.revertAndStart(t)
	runPrinted(t, s.printedStatus("repository-ahead"), "failover orders", "--yes")
	waitForEventKind(t, model.EventArchiveSetAside, later)
	s.awaitRestorable(s.commitUpTo(15), 1)
	s.checkLaterBackup(later)
	if found := eventsOfKind(t, s.name, model.EventRevertRepository); len(found) > 0 {
		t.Errorf("the accepted loss is reported again: %s", toJSON(found))
	}
}

// The repository is away while the reverted hosts start, so the primary goes on with its timeline.
func TestRepositoryTestifiesLate(t *testing.T) {
	rareCase(t, "backup")

	s, repository, snapshot := newRevertStory(t)
	later := s.writeFuture()

	snapshot.revert(t)
	setMode(t, repository, 0)
	snapshot.revertAndStart(t)
	s.commitUpTo(15)
	setMode(t, repository, 0o777|os.ModeSticky)

	status := s.printedStatus("second-writer")
	wantOutput(t, status, later)
	if found := eventsOfKind(t, s.name, model.EventRevertRepository); len(found) != 1 ||
		found[0].Details.DivergedWAL.Commits < 2 {
		t.Errorf("the events are %s", toJSON(found))
	}
	waitForOutput(t, []string{"history", s.name}, "it has since turned out")

	runPrinted(t, status, "backup set-aside orders")
	s.awaitRestorable(s.commitUpTo(15), 1)
	s.checkLaterBackup(later)
}

// checkLaterBackup checks that the cluster has the numbers up to 15 in a new backup, and those of writeFuture aside.
func (s *backupStory) checkLaterBackup(later string) {
	t := s.t
	t.Helper()
	mustRun(t, "backup", "create", s.name)
	s.checkClone("15 up to 15")

	list := mustRun(t, "backup", "list", s.name)
	t.Logf("$ pgctl backup list %s\n%s", s.name, list)
	if !strings.Contains(list, later) || strings.Contains(list, "unusable") {
		t.Errorf("backup %s is not listed as usable", later)
	}
	s.checkSetAside(list, "30 up to 30")
	s.checkClone("30 up to 30", "--backup", later)
}
