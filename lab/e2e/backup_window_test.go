package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func newWindowStory(t *testing.T, name string, instances int) (s *backupStory, repository string) {
	t.Helper()
	repository = archiveDir(t)
	s = &backupStory{t: t, name: name, version: "15", backup: "maxDataLoss: 5s, repository: " + repository}
	apply(t, strings.Replace(s.manifest(name, instances), "keep: 2", "keep: 9", 1))
	s.waitIdle(name, 1)
	return s, repository
}

// commitUpTo inserts rows, and returns a time by which they were acknowledged.
func (s *backupStory) commitUpTo(n int) time.Time {
	s.insertUpTo(dsn(s.t, s.name), n)
	return time.Now()
}

// awaitStatus waits until the status of the cluster, whatever its health, meets a condition.
func (s *backupStory) awaitStatus(what string, ok func(api.ClusterStatus) bool) (status api.ClusterStatus) {
	s.t.Helper()
	eventually(s.t, what, func() (bool, string) {
		status = readStatus(s.t, s.name).ClusterStatus
		return ok(status), toJSON(status)
	})
	return status
}

func latestRestorable(status api.ClusterStatus) time.Time {
	if n := len(status.Windows); n > 0 {
		return status.Windows[n-1].End.Time
	}
	return time.Time{}
}

// awaitRestorable waits until the cluster is healthy, and has a number of windows that reach a time.
func (s *backupStory) awaitRestorable(moment time.Time, windows int) api.ClusterStatus {
	s.t.Helper()
	return s.awaitStatus(fmt.Sprint(windows, " windows reach ", moment), func(status api.ClusterStatus) bool {
		return status.Settled() && len(status.Windows) == windows && latestRestorable(status).After(moment)
	})
}

func (s *backupStory) awaitProblem(code model.ProblemCode) api.ClusterStatus {
	s.t.Helper()
	return s.awaitStatus("the status has the problem "+string(code), func(status api.ClusterStatus) bool {
		return status.Health == api.LevelDegraded && hasProblem(status, code)
	})
}

func setMode(t *testing.T, dir string, mode os.FileMode) {
	t.Helper()
	if err := os.Chmod(dir, mode); err != nil {
		t.Fatal(err)
	}
}

// A repository that takes backups but deletes none fills up. The status says so until its remedy has worked.
func TestFailedExpiryIsAProblem(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newBackupStory(t, "hoard", "15", "repository: "+repository)
	oldest := readBackups(t, s.name).Backups[0].ID
	dirs, _ := filepath.Glob(filepath.Join(repository, "*", "*", "backup-"+oldest))
	if len(dirs) != 1 {
		t.Fatalf("the directories of backup %s are %q", oldest, dirs)
	}

	setMode(t, dirs[0], 0o555)
	mustRun(t, "backup", "create", s.name, "--full")
	mustRun(t, "backup", "create", s.name, "--full")
	status := s.awaitProblem("backup-expiry-failed")

	setMode(t, dirs[0], 0o755)
	runRemedy(t, status.Problems[0])
	waitHealthy(t, s.name, 1)
	if _, err := os.Stat(dirs[0]); err == nil {
		t.Errorf("the cluster is healthy, but %s is still there", dirs[0])
	}
}

// WAL that waits for the archive is lost, as it is with a primary's host. Nobody may call that period restorable.
func TestBackupFollowsGap(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "ledger", 1)
	before := s.commitUpTo(10)
	s.awaitRestorable(before, 1) // nobody has asked for a segment

	setMode(t, repository, 0)
	lost := s.commitUpTo(20)
	switchSegment(t, s.name, s.name+"-0")
	waiting, _ := filepath.Glob(testbed.dir + "/*/data/instances/ledger-0/*/pgdata/pg_wal/archive_status/*.ready")
	for _, file := range waiting {
		if err := os.Rename(file, strings.TrimSuffix(file, "ready")+"done"); err != nil {
			t.Fatal(err)
		}
		_ = os.Remove(filepath.Join(file, "../..", strings.TrimSuffix(filepath.Base(file), ".ready"))) // or it is retried
	}
	setMode(t, repository, 0o777|os.ModeSticky)

	waitForEvent(t, s.name, "the WAL archive has a gap")
	status := s.awaitRestorable(s.commitUpTo(30), 2)
	if end := status.Windows[0].End.Time; end.Before(before) || !end.Before(lost) || len(status.Notes) != 1 ||
		!strings.Contains(status.Backups, " and from ") {
		t.Errorf("rows were archived by %s and lost by %s, but the status is %+v", before, lost, status)
	}
	out := mustFail(t, "", "clone", s.name, "copy", "--to-time", lost.Format(time.RFC3339Nano), "--dry-run")
	if !strings.Contains(out, "gap in the WAL archive") {
		t.Errorf("planning a restore into the gap:\n%s", out)
	}
}

// The window follows an idle cluster, a failover, a repository that fails, a file that is deleted and put back, a
// repository that is emptied, and a stop.
func TestBackupWindowUnderFaults(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "pane", 2)
	waitHealthy(t, s.name, 1)
	s.awaitRestorable(s.commitUpTo(10), 1)
	segments := filepath.Join(repository, s.name, "*/0000000?/0000000?0*")
	writes := func() string { return fmt.Sprint(countFiles(t, segments), " files, revision ", s.backups().Revision) }
	eventually(t, "the window of an idle cluster grows without a write", func() (bool, string) {
		before := writes()
		s.awaitRestorable(time.Now().Add(5*time.Second), 1)
		return writes() == before, before + ", then " + writes()
	})

	_, host := primaryOf(t, s.name)
	killHost(t, host)
	s.commitUpTo(20)
	mustRun(t, "dev", "start", host)
	s.awaitRestorable(s.commitUpTo(30), 1)

	setMode(t, repository, 0)
	unarchived := s.commitUpTo(40)
	if status := s.awaitProblem("archive-overdue"); !latestRestorable(status).Before(unarchived) {
		t.Errorf("a commit that is not archived is called restorable: %s", status.Backups)
	}
	setMode(t, repository, 0o777|os.ModeSticky)
	s.awaitRestorable(unarchived, 1)
	if n := countEvents(t, s.name, model.EventArchiveGap) + countEvents(t, s.name, model.EventBackupUnusable); n != 0 {
		t.Errorf("there were false alarms:\n%s", mustRun(t, "events", s.name))
	}

	files, _ := filepath.Glob(segments)
	file := files[len(files)-2]
	away := filepath.Join(repository, "away")
	if err := os.Rename(file, away); err != nil {
		t.Fatal(err)
	}
	waitForEvent(t, s.name, filepath.Base(file)+" is missing")
	status := s.awaitRestorable(time.Now(), 2)
	target := status.Windows[0].End.Time.Format(time.RFC3339Nano)
	mustRun(t, "clone", s.name, "copy", "--to-time", target)
	if err := os.Rename(away, file); err != nil {
		t.Fatal(err)
	}
	s.awaitRestorable(time.Now(), 1)

	if err := os.RemoveAll(filepath.Join(repository, s.name)); err != nil {
		t.Fatal(err)
	}
	emptied := time.Now()
	waitForEvent(t, s.name, "is unusable")
	s.awaitStatus("the window starts again", func(status api.ClusterStatus) bool {
		return status.Settled() && len(status.Windows) == 1 && status.Windows[0].Start.Time.After(emptied)
	})

	last := s.commitUpTo(50)
	apply(t, s.manifest(s.name, 0))
	s.awaitStatus("the window reaches the stop", func(status api.ClusterStatus) bool {
		return status.Health == api.LevelStopped && s.backups().Stopped != 0 && latestRestorable(status).After(last)
	})
	files, _ = filepath.Glob(segments)
	if os.Remove(files[len(files)-1]) != nil {
		t.Fatalf("cannot remove the last of %q", files)
	}
	s.awaitStatus("the stopped cluster has a gap", func(status api.ClusterStatus) bool {
		return strings.Contains(fmt.Sprint(status.Notes), "cannot be recovered up to the stop")
	})
}

// The window that the status shows holds after the only instance is lost, although the store learns of it late.
func TestRestoreAfterLossOfOnlyInstance(t *testing.T) {
	rareCase(t, "backup")

	s, _ := newWindowStory(t, "single", 1)
	target := s.commitUpTo(10)
	s.awaitRestorable(target, 1)
	_, host := primaryOf(t, s.name)
	killHost(t, host)
	s.awaitStatus("the status advises a restore", func(status api.ClusterStatus) bool {
		return strings.Contains(fmt.Sprint(status.Problems), "--to-time TIME --old-primary-is-dead")
	})
	wantOutput(t, mustRun(t, "clone", s.name, "copy", "--dry-run"), "host "+host+" is unreachable")
	s.mustRestoreInPlace("--to-time", target.Format(time.RFC3339Nano), "--old-primary-is-dead")
	waitForResult(t, dsn(t, s.name), countNumbers, "10 up to 10")
}

// The repository gets a second address. Deleting what was under the first must not touch the series that goes on.
func TestBackupRepositoryIsRenamed(t *testing.T) {
	rareCase(t, "backup")

	s, repository := newWindowStory(t, "renamed", 1)
	target := s.commitUpTo(10)
	if err := os.Symlink(repository, repository+"-link"); err != nil {
		t.Fatal(err)
	}
	s.backup += "-link"
	apply(t, s.manifest(s.name, 1))
	mustRun(t, "backup", "prune", s.name, "--confirm", s.name, "--wait=false")
	eventually(t, "the earlier series is gone", func() (bool, string) {
		list := s.backups()
		return len(list.Earlier) == 0, toJSON(list)
	})
	s.expectCopy(target.Format(time.RFC3339Nano), 10)
}

// The window that the status has shown also holds if the repository changes while the primary's daemon is down.
func TestRepositoryChangesWithoutDaemon(t *testing.T) {
	rareCase(t, "backup")

	s, _ := newWindowStory(t, "unflushed", 1)
	s.awaitRestorable(s.commitUpTo(10), 1)
	shown := latestRestorable(s.awaitRestorable(s.commitUpTo(20), 1))
	_, host := primaryOf(t, s.name)
	killDaemon(t, host)
	s.backup += "/other"
	eventually(t, "the change", func() (bool, string) { // the daemon may have been the Raft leader
		out, err := runCLI(s.manifest(s.name, 1), "apply", "-f", "-", "--yes", "--confirm", s.name, "--wait=false")
		return err == nil, out
	})
	if earlier := s.backups().Earlier; len(earlier) != 1 || !reaches(earlier[0].Windows, shown.Add(-time.Microsecond)) {
		t.Errorf("%v was restorable, and now: %s", shown, toJSON(earlier))
	}
	mustRun(t, "dev", "start", host)
}

// The host returns without its disk before the Raft leader has stored the end of the archive.
func TestRestoreAfterLossOfOnlyDisk(t *testing.T) {
	rareCase(t, "backup")

	s, _ := newWindowStory(t, "single", 1)
	target := s.commitUpTo(10)
	s.awaitRestorable(target, 1)
	primary, host := primaryOf(t, s.name)
	dir := filepath.Dir(dataDirOf(t, s.name, primary))
	killHost(t, host)
	eventually(t, dir+" is removed", func() (bool, string) { return os.RemoveAll(dir) == nil, "" })
	mustRun(t, "dev", "start", host)

	waitForEvent(t, s.name, "data directory is missing")
	s.mustRestoreInPlace("--to-time", target.Format(time.RFC3339Nano))
	waitForResult(t, dsn(t, s.name), countNumbers, "10 up to 10")
}
