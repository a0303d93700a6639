package control_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/postgres/roles"
)

// TestSingleInstance creates, starts, reconfigures, re-adopts and stops one instance.
func TestSingleInstance(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			n := c.node(1)
			testInit(t, n)
			c.startPrimary(n)
			o := n.until("be ready", running)
			if o.InRecovery || o.Timeline != 1 || !o.End.Known() || o.SyncNames != "" || o.SystemID == "" {
				t.Errorf("a new primary: %+v", o)
			}
			if from, to := n.WALRange(); from == 0 || from > o.End.LSN || to < o.End.LSN {
				t.Errorf("end of WAL %s is outside the range %s to %s", o.End, from, to)
			}
			lsn, err := n.FlushedProbe(c.ctx)
			if err != nil || lsn <= o.End.LSN {
				t.Errorf("FlushedProbe = %s, %v; want a position past %s", lsn, err, o.End)
			}
			if h := n.HealthProbe(c.ctx); h.Unanswered || !h.Disk || len(h.Errors) > 0 {
				t.Errorf("health: %+v", h)
			}
			if err := n.Init(c.ctx, nil, 0); err != nil {
				t.Errorf("second Init: %v", err)
			}
			testHealthWithLockedCatalog(t, n)
			testSlowObservation(t, n)
			testHealthWithUnwritableDirectory(t, n)
			testInvalidConfig(t, n)
			testStripAlterSystem(t, n)
			testOpen(t, n)
			testClose(t, n)
			testDaemonRestart(t, n)
			if clean, err := n.Stop(c.ctx, time.Minute); err != nil || !clean {
				t.Errorf("Stop = %v, %v; want a clean shutdown", clean, err)
			}
			if h := n.HealthProbe(c.ctx); !h.Unanswered || !h.Disk {
				t.Errorf("health after Stop: %+v", h)
			}
			testControlData(t, n)
		})
	}
}

// A recent write on the same file system satisfies the cheap check, but not the thorough one.
func testHealthWithUnwritableDirectory(t *testing.T, n *node) {
	t.Helper()
	n.DiskProbes = &control.DiskProbes{Clock: func() time.Duration { return 0 }}
	defer func() { n.DiskProbes = nil }()
	probe := filepath.Join(n.Dir(), "probe")
	n.DiskHealth(n.c.ctx)
	n.must(errors.Join(os.Remove(probe), os.MkdirAll(filepath.Join(probe, "obstacle"), 0o700)))
	if !n.DiskHealth(n.c.ctx).Disk || n.HealthProbe(n.c.ctx).Disk {
		t.Error("only DiskHealth may rely on a shared write")
	}
	n.must(os.RemoveAll(probe))
}

// A lock on pg_authid blocks all logins, but the instance still counts as alive.
func testHealthWithLockedCatalog(t *testing.T, n *node) {
	t.Helper()
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(context.WithoutCancel(n.c.ctx))
	_, err = conn.Exec(n.c.ctx, "begin; lock table pg_authid in access exclusive mode")
	n.must(err)
	if h := n.HealthProbe(n.c.ctx); h.Unanswered || len(h.Errors) != 1 {
		t.Errorf("health with pg_authid locked: %+v", h)
	}
	n.HealthProbe(n.c.ctx)
	var waiting int
	n.must(conn.QueryRow(n.c.ctx, "select count(*) from pg_locks where not granted").Scan(&waiting))
	if waiting > 2 {
		t.Errorf("%d logins are waiting; the second probe should have waited for those of the first", waiting)
	}

	late, cancel := context.WithTimeout(n.c.ctx, 250*time.Millisecond)
	defer cancel()
	if err := n.ExecInSession(late, "select from pg_authid"); err == nil {
		t.Error("a locked catalog was read")
	}
	if h := n.HealthProbe(n.c.ctx); h.Unanswered {
		t.Errorf("a statement that began shortly before its deadline has cost the session: %+v", h)
	}

	_, err = conn.Exec(n.c.ctx, "rollback")
	n.must(err)
	if h := n.HealthProbe(n.c.ctx); len(h.Errors) > 0 {
		t.Errorf("health after the lock was released: %+v", h)
	}
}

// A query that takes too long does not cost the session, whose replacement would only add to the load.
func testSlowObservation(t *testing.T, n *node) {
	t.Helper()
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(context.WithoutCancel(n.c.ctx))
	session := func() (pid int) {
		n.until("an observation", running)
		const sql = "select pid from pg_stat_activity where application_name = 'pgctl-agent' and pid <> pg_backend_pid()"
		n.must(conn.QueryRow(n.c.ctx, sql).Scan(&pid))
		return pid
	}
	before := session()
	n.must(syscall.Kill(before, syscall.SIGSTOP))
	_, err = n.Observe(n.c.ctx)
	n.must(syscall.Kill(before, syscall.SIGCONT))
	if after := session(); !errors.Is(err, context.DeadlineExceeded) || after != before {
		t.Errorf("after the error %v, the session has gone from PID %d to %d", err, before, after)
	}
}

func testInvalidConfig(t *testing.T, n *node) {
	t.Helper()
	good := n.files()
	for name, bad := range map[string]config.Files{
		"work_mem":   {Conf: good.Conf + "work_mem = '64MX'\n", HBA: good.HBA, Ident: good.Ident},
		"no_such":    {Conf: good.Conf + "no_such = 1\n", HBA: good.HBA, Ident: good.Ident},
		"line":       {Conf: good.Conf, HBA: good.HBA + "hostssl all all nonsense/99 trust\n", Ident: good.Ident},
		"pg_hba.con": {Conf: good.Conf, HBA: good.HBA + "nonsense\n", Ident: good.Ident},
	} {
		_, err := n.WriteFiles(n.c.ctx, bad)
		if model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
		if changed, err := n.WriteFiles(n.c.ctx, good); changed || err != nil {
			t.Errorf("%s: a rejected file was installed (%v)", name, err)
		}
	}
	errs := n.CheckParameters(n.c.ctx, map[string]string{"work_mem": "64MX", "wal_level": "logical"})
	if len(errs) != 1 || !strings.Contains(errs[0].Error(), "work_mem") {
		t.Errorf("parameters: %v", errs)
	}
	for first, valid := range map[string]bool{"work_mem=64MB": true, "work_mem=64s": false, "work_mem=1kB": false} {
		if err := n.CheckNumbers(n.c.ctx, []string{first, "work_mem=1MB"}); valid != (err == nil) {
			t.Errorf("%s: %v", first, err)
		}
	}
}

// Only managed parameters are stripped. The test writes the file directly, because ALTER SYSTEM may be
// disabled.
func testStripAlterSystem(t *testing.T, n *node) {
	t.Helper()
	auto := filepath.Join(n.PGData(), "postgresql.auto.conf")
	text := "# comment\nsynchronous_standby_names = '*'\n  Fsync = off\nwork_mem = '5MB'\nssl_ciphers = 'x'\n" +
		"wal_level = 'minimal'\nmax_wal_senders = 0\nmax_prepared_transactions = 7\n"
	n.must(os.WriteFile(auto, []byte(text), 0o600))
	n.must(n.Reload(n.c.ctx))
	for range 1000 {
		if problems, err := n.AuditSettings(n.c.ctx); err == nil && len(problems) > 1 {
			break
		}
	}
	problems, err := n.AuditSettings(n.c.ctx)
	if err != nil || !strings.Contains(strings.Join(problems, "\n"), "synchronous_standby_names = * comes from") {
		t.Errorf("audit: %q, %v", problems, err)
	}
	if changed, err := n.WriteFiles(n.c.ctx, n.files()); !changed || err != nil {
		t.Errorf("stripped: %v, %v", changed, err)
	}
	kept, err := os.ReadFile(auto)
	n.must(err)
	if string(kept) != "# comment\nwork_mem = '5MB'\n" {
		t.Errorf("left in postgresql.auto.conf: %q", kept)
	}
	n.must(n.Reload(n.c.ctx))
	n.until("reset synchronous_standby_names", func(o control.Observation) bool { return o.SyncNames == "" })
	if problems, err := n.AuditSettings(n.c.ctx); err != nil || len(problems) > 0 {
		t.Errorf("audit afterwards: %q, %v", problems, err)
	}
	n.must(n.sql(n.c.ctx, `create role hasty; alter role hasty set synchronous_commit = 'No';
		create role sure; alter role sure set synchronous_commit = true;
		create subscription feed connection '' publication feed with (connect = false, slot_name = none)`))
	const want = "synchronous_commit=No for role hasty; synchronous_commit=off for subscription feed"
	if found, err := n.UnsafeCommitSettings(n.c.ctx); err != nil || strings.Join(found, "; ") != want {
		t.Errorf("UnsafeCommitSettings = %q, %v", found, err)
	}
	n.must(n.sql(n.c.ctx, "drop role hasty, sure; drop subscription feed"))
}

func testOpen(t *testing.T, n *node) {
	t.Helper()
	ctx := n.c.ctx
	conn, err := n.Connect(ctx, "postgres")
	n.must(err)
	defer conn.Close(ctx)
	spec := roles.Spec{
		Users:     map[string][]string{`o"wner`: {"CREATEDB"}, "app": nil, "locked": {"nologin"}},
		Passwords: map[string]string{"app": "s3cret's"},
		Databases: map[string]string{`sh"op`: `o"wner`},
	}
	applied, err := roles.Apply(ctx, conn, spec)
	want := []string{
		"role app created", "role locked created", `role o"wner created`, `database sh"op created, owner o"wner`,
	}
	if err != nil || !slices.Equal(applied, want) {
		t.Errorf("first: %q, %v", applied, err)
	}
	applied, err = roles.Apply(ctx, conn, spec)
	if err != nil || len(applied) > 0 {
		t.Errorf("again: %q, %v", applied, err)
	}
	spec.Users["app"] = []string{"CREATEROLE"}
	spec.Passwords["app"] = "changed"
	spec.Databases[`sh"op`] = "app"
	want = []string{"role app: CREATEROLE", "role app: password set", `database sh"op: owner app instead of o"wner`}
	applied, err = roles.Apply(ctx, conn, spec)
	if err != nil || !slices.Equal(applied, want) {
		t.Errorf("changed: %q, %v", applied, err)
	}
	if err := n.tryLogin("app", "changed"); err == nil || !strings.Contains(err.Error(), "28000") {
		t.Errorf("a client of a closed instance: %v", err)
	}
	n.checkProbe(t, false)
	n.conf.Open = true
	n.apply()
	n.checkProbe(t, true)
	if err := n.tryLogin("app", "changed"); err != nil {
		t.Errorf("a client of an open instance: %v", err)
	}
	if err := n.tryLogin("app", "s3cret's"); err == nil {
		t.Error("the old password works")
	}
	if err := n.tryLogin("pgctl", "x"); err == nil || !strings.Contains(err.Error(), "28000") {
		t.Errorf("as pgctl over the network: %v", err)
	}
	log, err := os.ReadFile(n.ServerLog())
	n.must(err)
	if strings.Contains(string(log), "s3cret") {
		t.Error("a password is in the server's log")
	}
}

// checkProbe verifies that ProbePrimary reports the open state, even with asynchronous commits.
func (n *node) checkProbe(t *testing.T, open bool) {
	t.Helper()
	p := n.ProbePrimary(n.c.ctx, n.Upstream("127.0.0.1", n.Port, ""))
	if !p.Answered || p.Open != open || p.Closed == open || p.Written == 0 || p.SyncNames != n.conf.SyncNames {
		t.Errorf("ProbePrimary = %+v", p)
	}
}

// Closing terminates client sessions but not the agent's.
func testClose(t *testing.T, n *node) {
	t.Helper()
	ctx := n.c.ctx
	conn, err := n.connect("app", "changed")
	n.must(err)
	defer conn.Close(ctx)
	n.conf.Open = false
	n.apply()
	if err := n.tryLogin("app", "changed"); err == nil {
		t.Error("closed instance admitted a client")
	}
	if left, err := n.TerminateSessions(ctx); err != nil || left != 0 {
		t.Errorf("%d sessions are left, %v", left, err)
	}
	if _, err := conn.Exec(ctx, "select 1"); err == nil {
		t.Error("client session survived")
	}
	if _, err := n.FlushedProbe(ctx); err != nil {
		t.Errorf("agent session was terminated: %v", err)
	}
}

// A new Instance adopts the running postmaster, as after a daemon restart. Once killed, PostgreSQL starts
// again.
func testDaemonRestart(t *testing.T, n *node) {
	t.Helper()
	ctx := n.c.ctx
	before := n.until("be ready", running)
	n.must(n.Close())
	again, err := control.New(n.Options)
	n.must(err)
	n.must(again.Start(ctx))
	o, err := again.Observe(ctx)
	if err != nil || o.PID != before.PID {
		t.Errorf("found %+v, %v instead of pid %d", o, err, before.PID)
	}
	n.must(again.KillAll(ctx))
	if o, err := again.Observe(ctx); err != nil || o.State != control.Down {
		t.Errorf("killed: %+v, %v", o, err)
	}
	n.must(again.Close())
	simulatePIDReuse(t, n)
	if o := n.start(); o.PID == before.PID || o.InRecovery {
		t.Errorf("started again: %+v", o)
	}
}

// simulatePIDReuse points the stale socket lock file at an unrelated process of the same user.
func simulatePIDReuse(t *testing.T, n *node) {
	t.Helper()
	other := exec.Command("/bin/sleep", "60")
	if os.Getuid() == 0 {
		u, err := user.Lookup(n.OSUser)
		n.must(err)
		uid, _ := strconv.Atoi(u.Uid)
		other.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid)}}
	}
	n.must(other.Start())
	t.Cleanup(func() {
		_ = other.Process.Kill()
		_ = other.Wait()
	})
	lock := filepath.Join(n.SocketDir, fmt.Sprintf(".s.PGSQL.%d.lock", n.Port))
	text, err := os.ReadFile(lock)
	n.must(err)
	_, rest, _ := strings.Cut(string(text), "\n")
	n.must(os.WriteFile(lock, fmt.Appendf(nil, "%d\n%s", other.Process.Pid, rest), 0o600))
}

func TestForeignDataDirIsRefused(t *testing.T) {
	c := newCluster(t, pgtest.Oldest(t))
	n := c.node(1)
	marker := filepath.Join(n.PGData(), "pgctl.incarnation")
	n.must(os.MkdirAll(filepath.Join(n.PGData(), "global"), 0o755))
	n.must(os.WriteFile(filepath.Join(n.PGData(), "global", "pg_control"), []byte("12345678rest"), 0o644))
	const id = "4050765991979987505" // of these eight bytes
	refused := func(what string) {
		t.Helper()
		for name, err := range map[string]error{
			"Start": n.Start(c.ctx), "Init": n.Init(c.ctx, nil, 0), "SetStandby": n.SetStandby(true),
			"BaseBackup": n.BaseBackup(c.ctx, config.Upstream{}, "", nil),
			"Rewind":     n.Rewind(c.ctx, config.Upstream{}, config.Files{}, nil),
		} {
			if model.CodeOf(err) != model.CodeRefused {
				t.Errorf("%s, %s: %v", what, name, err)
			}
		}
	}
	refused("no marker")
	mine := `{"version":1,"incarnation":"inst0001","instance":"shop-1","cluster":"shop","systemID":"` + id + `"}`
	for what, text := range map[string]string{
		"other incarnation": strings.Replace(mine, "inst0001", "inst0009", 1),
		"other system":      strings.Replace(mine, id, "1", 1),
		"nonsense":          "{",
	} {
		n.must(os.WriteFile(marker, []byte(text), 0o644))
		refused(what)
	}
	n.must(os.WriteFile(marker, []byte(mine), 0o644))
	if ok, err := n.Exists(id); !ok || err != nil {
		t.Errorf("Exists with a valid marker = %v, %v", ok, err)
	}
	if _, err := n.Exists("1"); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("the cluster has another system identifier: %v", err)
	}
	n.must(os.WriteFile(filepath.Join(n.Dir(), "rewinding"), nil, 0o600))
	if _, err := n.Exists(""); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("half rewound: %v", err)
	}
}

// Init discards its own incomplete staging directory, but not a foreign one.
func testInit(t *testing.T, n *node) {
	t.Helper()
	ctx := n.c.ctx
	fresh := n.PGData() + ".new"
	n.must(os.Mkdir(fresh, 0o700))
	n.must(os.WriteFile(filepath.Join(fresh, "precious"), nil, 0o600))
	if err := n.Init(ctx, nil, 0); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("Init with a foreign staging directory = %v", err)
	}
	n.must(os.WriteFile(fresh+".ours", nil, 0o600))
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	if err := n.Init(canceled, nil, 0); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	if err := n.Init(ctx, map[string]string{"auth": "trust"}, 0); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("Init with auth=trust = %v", err)
	}
	n.must(n.Init(ctx, map[string]string{"encoding": "UTF8", "wal-segsize": "1"}, 0))
	if ok, err := n.Exists(""); !ok || err != nil {
		t.Errorf("Exists after Init = %v, %v", ok, err)
	}
	if err := n.Start(ctx); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("Start before WriteFiles = %v", err)
	}
}

// The target of a link must not appear in a message.
func TestLinksAreNotFollowed(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte("s3cret"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := newCluster(t, pgtest.Oldest(t)).node(1)
	history := filepath.Join(n.PGData(), "pg_wal", "00000063.history")
	for _, path := range []string{history, n.ServerLog()} {
		n.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.Symlink(secret, path)))
	}
	_, err := n.History(0x63)
	if msg := fmt.Sprint(err, n.StartupFailure()); err == nil || strings.Contains(msg, "s3cret") {
		t.Errorf("symlink was followed: %s", msg)
	}
}

// With invalid settings, PostgreSQL exits before it logs "starting PostgreSQL".
func TestStartupFailureQuotesLastStart(t *testing.T) {
	n := newCluster(t, pgtest.Oldest(t)).node(1)
	const log = `2026-12-20 03:00:00.000 UTC [7] LOG:  starting PostgreSQL 15.18
2026-12-20 04:00:00.000 UTC [7] LOG:  received fast shutdown request
2026-12-20 04:00:00.100 UTC [7] LOG:  database system is shut down
2026-12-20 04:00:01.000 UTC [9] FATAL:  could not access file "missing": No such file or directory
2026-12-20 04:00:01.001 UTC [9] LOG:  database system is shut down
`
	n.must(errors.Join(os.MkdirAll(filepath.Dir(n.ServerLog()), 0o755),
		os.WriteFile(n.ServerLog(), []byte(log), 0o644)))
	msg := n.StartupFailure().Error()
	if !strings.Contains(msg, `startup: FATAL:  could not access file "missing"`) || strings.Contains(msg, "shut") {
		t.Error(msg)
	}
}
