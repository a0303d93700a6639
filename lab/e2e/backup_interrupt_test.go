package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Backups, dumps and drills are canceled, and interrupted by restarts and crashes. None of that is a failure or leaves
// anything behind. No step is a subtest, since each needs the last.
func TestAbandonedBackupWork(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := &backupStory{t: t, name: "hoist", version: "15", backup: "repository: " + repository}
	const prepared = "postgresql: {parameters: {max_prepared_transactions: '1'}, "
	apply(t, strings.Replace(s.manifest(s.name, 1), "postgresql: {", prepared, 1))
	s.waitIdle(s.name, 1)
	s.checkAbandonedBackups(repository)
	s.checkAbandonedDumps(repository)
	s.checkAbandonedDrills(repository)
	s.checkListAfterCancel(repository)
	waitHealthy(t, s.name, 0)
	if n := countEvents(t, s.name, model.EventBackupFailed); n != 0 {
		t.Errorf("%d failures were recorded:\n%s", n, mustRun(t, "events", s.name))
	}
}

// start runs a subcommand of pgctl backup, and returns the ID of its operation.
func (s *backupStory) start(command string, args ...string) string {
	s.t.Helper()
	op, err := tryJSON[model.Operation](append([]string{"backup", command, s.name, "--wait=false"}, args...)...)
	if err != nil {
		s.t.Fatalf("pgctl backup %s: %v", command, err)
	}
	return fmt.Sprint(op.ID)
}

// scratchProcesses returns the command lines of the processes that work in a scratch directory.
func scratchProcesses() (all []string) {
	links, _ := filepath.Glob("/proc/[1-9]*/cwd")
	for _, link := range links {
		if dir, _ := os.Readlink(link); strings.HasPrefix(dir, testbed.dir) && strings.Contains(dir, "/scratch") {
			command, _ := os.ReadFile(filepath.Join(filepath.Dir(link), "cmdline"))
			all = append(all, strings.ReplaceAll(string(command), "\x00", " "))
		}
	}
	return all
}

// awaitTidy waits until no backup work has a process, a directory or files of an unlisted backup.
func (s *backupStory) awaitTidy(repository string) {
	s.t.Helper()
	eventually(s.t, "nothing is left behind", func() (bool, string) {
		list := s.backups()
		dir := filepath.Join(repository, s.name, "*")
		unlisted := countFiles(s.t, dir+"/backup-*") + countFiles(s.t, dir+"/dump-*") - len(list.Backups) - len(list.Dumps)
		files := unlisted + countFiles(s.t, dir+"/partial/[bd]*") + instanceFiles(s.t, s.name, "*/scratch")
		return files == 0 && scratchProcesses() == nil, fmt.Sprint(files, " files; ", scratchProcesses())
	})
}

// startEndlessBackup starts a backup that reads a sparse file of 1 TiB. The next attempt does not find that file.
func (s *backupStory) startEndlessBackup() (id string) {
	s.t.Helper()
	dirs, _ := filepath.Glob(testbed.dir + "/*/data/instances/" + s.name + "-0/*/pgdata")
	ballast := dirs[0] + "/ballast"
	err := errors.Join(os.WriteFile(ballast, nil, 0o644), os.Chmod(ballast, 0o644), os.Truncate(ballast, 1<<40))
	if err != nil {
		s.t.Fatal(err)
	}
	defer os.Remove(ballast)
	id = s.start("create")
	eventually(s.t, "the backup reports its progress", func() (bool, string) {
		all := s.backups().Operations
		return len(all) == 1 && all[0].Progress.Done > 64<<20 && all[0].Progress.Total > 1<<40, fmt.Sprintf("%+v", all)
	})
	return id
}

func (s *backupStory) checkAbandonedBackups(repository string) {
	t := s.t
	id := s.startEndlessBackup()
	mustChange(t, "operation", "cancel", id)
	eventually(t, "the job has ended", func() (bool, string) { return scratchProcesses() == nil, "it runs" })
	s.waitIdle(s.name, 1) // what it has stored is left for the next

	id = s.startEndlessBackup()
	mustRun(t, "restart", s.name, "--yes")
	mustRun(t, "operation", "wait", id)
	s.waitIdle(s.name, 2)
	s.awaitTidy(repository)
}

// checkListAfterCancel expires a backup as a job may just before it is canceled. The list must not promise it.
func (s *backupStory) checkListAfterCancel(repository string) {
	before := s.backups().Backups
	id := s.startEndlessBackup()
	records, _ := filepath.Glob(filepath.Join(repository, s.name, "*", "catalog", before[0].ID+"*"))
	if len(records) != 1 || os.Remove(records[0]) != nil {
		s.t.Fatalf("cannot remove %q", records)
	}
	mustChange(s.t, "operation", "cancel", id)
	eventually(s.t, "the list follows the repository", func() (bool, string) {
		now := s.backups().Backups
		return reflect.DeepEqual(now, before[1:]), fmt.Sprint(now)
	})
}

func (s *backupStory) checkAbandonedDumps(repository string) {
	t := s.t
	target := dsn(s.t, s.name)
	// pg_dumpall reaches the database postgres after app.
	s.exec(s.superuser(s.name)+" dbname=postgres", "create table if not exists slow ()")
	holder := connectAsAgent(t, s.name, s.name+"-0")
	if _, err := holder.Exec(t.Context(), "begin; lock public.slow"); err != nil {
		t.Fatal(err)
	}
	awaitBlocked := func(n string) { waitForResult(t, target, "select count(*) from pg_locks where not granted", n) }

	id := s.start("create", "--logical")
	awaitBlocked("1")
	mustChange(t, "operation", "cancel", id)
	awaitBlocked("0")
	s.awaitTidy(repository)

	first := s.start("create", "--logical")
	awaitBlocked("1")
	s.exec(target, "create table if not exists fresh ()")
	second := s.start("create", "--logical")
	if _, err := holder.Exec(t.Context(), "commit"); err != nil || first == second {
		t.Fatalf("the dumps are operations %s and %s: %v", first, second, err)
	}
	out := mustRun(t, "operation", "wait", second)
	dumps := s.backups().Dumps
	if len(dumps) != 2 || !strings.Contains(out, "created backup "+dumps[1].ID) || dumps[1].Size <= dumps[0].Size {
		t.Errorf("the second request has not got a dump with the new table: %+v\n%s", dumps, out)
	}
}

// block replaces a file with a pipe, on which readers hang.
func block(t *testing.T, pattern string) {
	t.Helper()
	found, _ := filepath.Glob(pattern)
	if len(found) != 1 {
		t.Fatalf("%s matches %v", pattern, found)
	}
	file := found[0]
	away := filepath.Join(archiveDir(t), "away")
	if err := errors.Join(os.Rename(file, away), syscall.Mkfifo(file, 0o644), os.Chmod(file, 0o644)); err != nil {
		t.Fatal(err)
	}
}

func (s *backupStory) checkAbandonedDrills(repository string) {
	t := s.t
	host := hostOf(s.t, s.name, s.name+"-0")
	archive := func(sql ...string) {
		execAt(t, s.superuser(s.name), sql...)
		segment := switchSegment(t, s.name, s.name+"-0")
		waitForResult(t, s.superuser(s.name), "select last_archived_wal >= '"+segment+"' from pg_stat_archiver", "true")
	}
	archive("create table held (n int)", "begin; lock held; prepare transaction 'held'") // pg_amcheck waits for it
	awaitRecovery := func() {
		eventually(t, "the drill's PostgreSQL waits for a lock", func() (bool, string) {
			all := scratchProcesses()
			return strings.Contains(fmt.Sprint(all), "SELECT waiting"), fmt.Sprint(all)
		})
	}
	id := s.start("verify")
	awaitRecovery()
	mustChange(t, "operation", "cancel", id)
	s.awaitTidy(repository)

	id = s.start("verify")
	awaitRecovery()
	killDaemon(t, host)
	eventually(t, "the drill ends with the daemon", func() (bool, string) {
		return scratchProcesses() == nil, fmt.Sprint(scratchProcesses())
	})
	mustRun(t, "dev", "start", host)
	awaitRecovery()
	archive("rollback prepared 'held'")
	killHost(t, host)
	mustRun(t, "dev", "start", host)
	if out := mustRun(t, "operation", "wait", id); !strings.Contains(out, "and checked it") {
		t.Errorf("the drill was not repeated:\n%s", out)
	}
	s.awaitTidy(repository)
}

// While the backup work of one cluster hangs, another one on that host is backed up and a third fails over.
func TestHangingBackupAffectsNoOtherCluster(t *testing.T) {
	rareCase(t, "backup")

	checkOthersAreUnaffected(t, func(stuck *backupStory, repository string) {
		block(t, filepath.Join(repository, "stuck/*/catalog/*"))
		stuck.start("verify")
		eventually(t, "the drill has begun", func() (bool, string) { return scratchProcesses() != nil, "no process" })
	})
}

// The same holds if it panics. The panic is compiled in with an overlay, so that the daemon needs no hook.
func TestPanickingBackupAffectsNoOtherCluster(t *testing.T) {
	mainPath(t, "backup")

	const reconcile = "func (a *Agent) work(ctx context.Context, key service.Key) (time.Duration, error) {"
	const mutation = `if a.Store.State().LastOperation(key.Cluster, model.OpDrill).Active() { panic("injected") }`
	source, _ := filepath.Abs("../../node/features/backups/task.go")
	text, err := os.ReadFile(source)
	if err != nil || strings.Count(string(text), reconcile) != 1 {
		t.Fatalf("%s does not have %q: %v", source, reconcile, err)
	}
	dir := archiveDir(t)
	if err := errors.Join(
		os.WriteFile(dir+"/task.go", []byte(strings.Replace(string(text), reconcile, reconcile+mutation, 1)), 0o600),
		os.WriteFile(dir+"/overlay", fmt.Appendf(nil, `{"Replace": {%q: %q}}`, source, dir+"/task.go"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-ldflags=-s -w", "-overlay", dir+"/overlay", "-o", dir+"/pgctl",
		"../../cmd/pgctl")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	testbed.binary = dir + "/pgctl"
	for _, host := range []string{"dev-1", "dev-2", "dev-3"} {
		restartDaemonOf(t, host)
	}
	waitForHosts(t)
	checkOthersAreUnaffected(t, func(stuck *backupStory, _ string) {
		stuck.start("verify")
		waitForEvent(t, stuck.name, "keeps failing", "injected")
	})
}

func checkOthersAreUnaffected(t *testing.T, breakDrill func(stuck *backupStory, repository string)) {
	repository := archiveDir(t)
	stuck := &backupStory{t: t, name: "stuck"}
	neighbors := "pgctl: {placement: {dataCenters: [c]}, backup: {repository: " + repository + "}}"
	apply(t, manifest("stuck", 1, neighbors)+"---\n"+manifest("saved", 1, neighbors)+"---\n"+manifest("third", 2))
	stuck.waitIdle("stuck", 1)
	waitHealthy(t, "third", 1)
	host := hostOf(t, "stuck", "stuck-0")
	daemon := processesOf(t, host).Daemon
	breakDrill(stuck, repository)

	mustRun(t, "backup", "create", "saved")
	old, oldHost := primaryOf(t, "third")
	if oldHost == host {
		mustRun(t, "switchover", "third", "--yes")
		waitHealthy(t, "third", 1)
		old, oldHost = primaryOf(t, "third")
	}
	w := startWriter(t, "third")
	waitForWrites(t, w)
	killHost(t, oldHost)
	eventually(t, "third has failed over", func() (bool, string) {
		primary, _ := primaryOf(t, "third")
		return primary != "" && primary != old, primary
	})
	mustRun(t, "dev", "start", oldHost)
	waitForWrites(t, w)
	if all := getJSON[api.Backups](t, "backup", "list", "stuck").Operations; len(all) != 1 || !alive(daemon) {
		t.Errorf("the drill or its daemon has ended: %+v", all)
	}
}
