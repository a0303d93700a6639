package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// breakpoints is an installation of PostgreSQL 18 whose initdb and pg_upgrade run the real programs, but can be stopped
// or made to fail before and after. A breakpoint is named PROGRAM.{rehearsal,real}.{before,after}.
type breakpoints struct {
	t   *testing.T
	dir string
}

const breakpointScript = `#!/bin/sh
case "$*" in --help|--version|-V|*--sync-only*) exec %[1]s "$@";; */rehearsal/*) run=rehearsal;; *) run=real;; esac
at() {
	point=%[2]s.$run.$1
	if [ -e $point ]; then touch $point.reached; fi
	while [ -e $point.reached ]; do sleep 0.05; done
	if [ -e $point.fail ]; then echo "injected failure"; exit 1; fi
}
at before; %[1]s "$@" || exit; at after
`

func installBreakpoints(t *testing.T) breakpoints {
	t.Helper()
	b := breakpoints{t, archiveDir(t)}
	real := binOf(t, 18)
	bin := filepath.Join(b.dir, "bin")
	programs, _ := filepath.Glob(real + "/*") // well formed
	b.check(os.Mkdir(bin, 0o755))
	for _, path := range programs {
		if name := filepath.Base(path); name == "initdb" || name == "pg_upgrade" {
			b.check(os.WriteFile(bin+"/"+name, fmt.Appendf(nil, breakpointScript, path, b.dir+"/"+name), 0o755))
		} else {
			b.check(os.Symlink(path, bin+"/"+name))
		}
	}
	for _, name := range []string{"lib", "share"} { // for the host's inventory
		b.check(os.Symlink(filepath.Join(real, "..", name), filepath.Join(b.dir, name)))
	}
	installForUpgrade(t, bin)
	return b
}

func (b breakpoints) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b breakpoints) set(point string) { b.check(os.WriteFile(b.dir+"/"+point, nil, 0o644)) }

func (b breakpoints) clear(point string) {
	b.check(os.Remove(b.dir + "/" + point))
	b.check(os.RemoveAll(b.dir + "/" + point + ".reached"))
}

func (b breakpoints) await(point string) {
	b.t.Helper()
	timeout := 3 * waitTimeout // a whole rehearsal may come first
	eventuallyWithin(b.t, timeout, "the upgrade reaches "+point, func() (bool, string) {
		_, err := os.Stat(b.dir + "/" + point + ".reached")
		return err == nil, fmt.Sprint(err)
	})
}

// One upgrade is interrupted in each phase, under one writer, until it succeeds.
func TestMajorUpgradeFaults(t *testing.T) {
	rareCase(t, "upgrade")

	const (
		name      = "shaken"
		rehearsal = "pg_upgrade.rehearsal.before"
		prepare   = "initdb.real.before"
		linked    = "pg_upgrade.real.after"
	)
	b := installBreakpoints(t)
	text := manifest(name, 3)
	apply(t, atVersion(text, 16))
	waitHealthy(t, name, 2)
	target := dsn(t, name)
	w := startWriterAt(t, target)
	// losePrimary kills the primary's host, and starts it again once another one takes the writes.
	losePrimary := func(meanwhile func()) {
		t.Helper()
		_, host := primaryOf(t, name)
		killHost(t, host)
		meanwhile()
		waitForWrites(t, w)
		waitForResult(t, target, majorVersion, "16")
		mustRun(t, "dev", "start", host)
	}
	givenUp := func(reason string) {
		t.Helper()
		if u := awaitUpgrade(t, name, model.UpgradeFailed); !strings.Contains(u.Error, reason) {
			t.Fatalf("the upgrade failed with %q, want %q", u.Error, reason)
		}
		waitForWrites(t, w)
	}

	t.Log("the primary's host fails during the rehearsal, and again while the upgrade is prepared")
	b.set(rehearsal)
	b.set(prepare)
	raiseVersion(t, text, 18)
	b.await(rehearsal)
	losePrimary(func() {})
	t.Logf("longest gap with a failover during the rehearsal: %s", w.Report().LongestGap)
	b.clear(rehearsal)
	b.await(prepare)
	losePrimary(func() { b.clear(prepare); b.set(prepare) })

	t.Log("it fails while the primary is stopping, which a suspended session delays")
	b.await(prepare)
	conn, err := pgx.Connect(t.Context(), target)
	b.check(err)
	b.check(syscall.Kill(int(conn.PgConn().PID()), syscall.SIGSTOP))
	b.clear(prepare)
	awaitUpgrade(t, name, model.UpgradeStopping)
	losePrimary(func() { givenUp("while") })
	_ = conn.Close(t.Context()) // its backend has been killed

	for _, point := range []string{"pg_upgrade.real.before.fail", linked + ".fail"} {
		t.Log("pg_upgrade fails at", point)
		b.set(point)
		mustRun(t, "upgrade", "retry", name, "--wait=false")
		givenUp("injected failure")
		waitForResult(t, target, majorVersion, "16")
		b.clear(point)
	}

	t.Log("the host fails after the files have been linked")
	b.set(linked)
	mustRun(t, "upgrade", "retry", name, "--wait=false")
	b.await(linked)
	losePrimary(func() { givenUp("is unreachable") })
	b.clear(linked)

	t.Log("its daemon and the Raft leader crash at that point, and the host fails just after the opening")
	b.set(linked)
	mustRun(t, "upgrade", "retry", name, "--wait=false")
	b.await(linked)
	_, host := primaryOf(t, name)
	servers := getJSON[api.Servers](t, "system", "raft", "list").Servers
	leader := servers[max(0, slices.IndexFunc(servers, func(s api.Server) bool { return s.Role == "leader" }))].Name
	for _, crashed := range slices.Compact([]string{host, leader}) {
		killDaemon(t, crashed)
		mustRun(t, "dev", "start", crashed)
	}
	b.clear(linked)
	awaitUpgrade(t, name, model.UpgradeAnalyzing, model.UpgradeFinishing, model.UpgradeCompleted)
	waitForWrites(t, w)
	killHost(t, host)
	mustRun(t, "dev", "start", host)
	awaitUpgrade(t, name, model.UpgradeCompleted)
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	waitForResult(t, target, majorVersion, "18")
	wanted := 2
	if all := storedCluster(t, name).Status.Replaced; all[len(all)-1].Released != "" { // a crash may have prevented that
		wanted = 1
	}
	eventually(t, "of the failed attempts, no data is left", func() (bool, string) {
		linked := instanceFiles(t, name, "*/pgdata/global/pg_control.old")
		kept := instanceFiles(t, name, "*.replaced/pgdata")
		return linked == 0 && kept == wanted, fmt.Sprint(linked, " linked and ", kept, " kept directories")
	})
	purgeCluster(t, name)
	waitRemoved(t, name)
}

// The new version cannot start. Its data is deleted, but its log stays until the upgrade is withdrawn.
func TestRolledBackUpgradeKeepsLog(t *testing.T) {
	rareCase(t, "upgrade")

	const (
		name      = "unstarted"
		converted = "pg_upgrade.real.after"
	)
	b := installBreakpoints(t)
	text := manifest(name, 1)
	apply(t, text)

	b.set(converted)
	if out, err := runCLI(atVersion(text, 18), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	b.await(converted)
	segments, _ := filepath.Glob(testbed.dir + "/*/data/instances/*/*/pgdata.new/pg_wal/0*") // well formed
	for _, segment := range segments {
		b.check(os.Remove(segment))
	}
	b.clear(converted)

	awaitUpgrade(t, name, model.UpgradeFailed)
	eventually(t, "only the log is left", func() (bool, string) {
		data := instanceFiles(t, name, "*.replaced/pgdata")
		logs := instanceFiles(t, name, "*.replaced/log/postgresql.log")
		return data == 0 && logs == 1, fmt.Sprint(data, " data directories and ", logs, " logs")
	})
	if out, _ := runCLI("", "status", name); !strings.Contains(out, "keeps any log of PostgreSQL 18") {
		t.Errorf("the status does not say where the log is:\n%s", out)
	}

	apply(t, text)
	eventually(t, "the log is deleted", func() (bool, string) {
		n := instanceFiles(t, name, "*.replaced")
		return n == 0, fmt.Sprint(n, " directories")
	})
}

// The rehearsal finds a role's setting that the new version lacks, which pg_upgrade --check does not. The cluster has
// one instance, whose files are therefore copied.
func TestMajorUpgradeRehearsal(t *testing.T) {
	rareCase(t, "upgrade")

	installForUpgrade(t, binOf(t, 18))
	s := &backupStory{t: t, name: "rehearsed"}
	text := manifest(s.name, 1)
	apply(t, text)
	admin := s.superuser(s.name)
	s.exec(admin, "alter role app set force_parallel_mode = on")
	s.exec(admin, "select pg_create_physical_replication_slot('outsider')")
	started := s.query(admin, "pg_postmaster_start_time()")
	w := startWriter(t, s.name)

	out := mustFail(t, atVersion(text, 18), "apply", "-f", "-", "--yes", "--timeout=100s")
	if !containsAll(out, []string{"the rehearsal on rehearsed-0 failed", `parameter "force_parallel_mode"`}) {
		t.Errorf("the rehearsal has not named the setting:\n%s", out)
	}
	s.exec(admin, "alter role app reset force_parallel_mode")
	out = mustFail(t, "", "upgrade", "retry", s.name)
	if !strings.Contains(out, "physical slot outsider") {
		t.Errorf("the upgrade was not held for the slot:\n%s", out)
	}
	if now := s.query(admin, "pg_postmaster_start_time()"); now != started {
		t.Errorf("the rehearsals have restarted PostgreSQL at %s", now)
	}

	mustRun(t, "upgrade", "retry", s.name, "--accept-losses")
	if u := awaitUpgrade(t, s.name, model.UpgradeCompleted); u.Link {
		t.Error("the files of the only instance were linked")
	}
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	waitForResult(t, admin, majorVersion, "18")
	mustRun(t, "upgrade", "rollback", s.name, "--confirm", s.name)
	waitForResult(t, admin, majorVersion, "15")
	purgeCluster(t, s.name)
}

// In lease mode a rollback loses no commit either. In strict mode the new primary opens only with its standby, here
// after a wait for the maintenance window.
func TestMajorUpgradeDurability(t *testing.T) {
	rareCase(t, "upgrade")

	const name, failure = "durable", "pg_upgrade.real.after.fail"
	b := installBreakpoints(t)
	lease := manifest(name, 2, "pgctl: {durability: {mode: lease}}")
	apply(t, atVersion(lease, 16))
	w := startWriter(t, name)
	b.set(failure)
	raiseVersion(t, lease, 18)
	awaitUpgrade(t, name, model.UpgradeFailed)
	b.clear(failure)
	waitForWrites(t, w)
	apply(t, atVersion(lease, 16))

	distant := time.Now().UTC().Add(12 * time.Hour).Hour()
	strict := manifest(name, 2, "patroni: {synchronous_mode: true, synchronous_mode_strict: true}",
		fmt.Sprintf("maintenanceWindows: ['%02d:00-%02[1]d:30']", distant))
	apply(t, atVersion(strict, 16))
	if out := raiseVersion(t, strict, 18); !containsAll(out, []string{"durability is not lowered", "maintenance window"}) {
		t.Errorf("the plan:\n%s", out)
	}
	awaitUpgrade(t, name, model.UpgradeWaiting)
	if out := mustRun(t, "status", name); !strings.Contains(out, "has been rehearsed and will pause writes for about") {
		t.Errorf("the status outside the window:\n%s", out)
	}
	mustRun(t, "operation", "start", name, "--yes", "--wait=false")
	awaitUpgrade(t, name, model.UpgradeCompleted)
	events := mustRun(t, "events", name)
	opened := events[strings.LastIndex(events, "to clients; commits wait for "):]
	if !strings.HasPrefix(opened, "to clients; commits wait for 1 of") {
		t.Errorf("the primary was opened without its standby:\n%s", events)
	}
	waitForWrites(t, w)
	checkNoDataLoss(t, w)
	purgeCluster(t, name)
}
