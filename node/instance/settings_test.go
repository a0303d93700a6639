package instance

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
)

type parameters = map[string]string

// startOpen starts a primary with the given parameters that commits alone.
func (b *fixture) startOpen(p parameters) *testInstance {
	b.t.Helper()
	b.task.Cluster.Spec.Parameters = p
	s := b.start(false)
	b.must(s.config.update(b.ctx, func(rc *runtimeConfig) {
		rc.SyncNames = ""
		rc.Open = true
	}))
	b.declare(s, p)
	return s
}

// declare changes the parameters of the spec and returns the observation once PostgreSQL has loaded its files.
func (b *fixture) declare(s *testInstance, p parameters) node.Observation {
	b.t.Helper()
	b.task.Cluster.Spec.Parameters = p
	b.task.Cluster.Revision++
	eventually.True(b.t, "PostgreSQL runs", func() bool { return s.Observe(b.ctx).State == ha.Running })
	eventually.True(b.t, "the parameters are loaded", func() bool {
		err := s.Reconcile(b.ctx, b.task)
		status := s.state.snapshot().settings
		return (err == nil && status.appliedRevision == b.task.Cluster.Revision) || status.rejection != ""
	})
	b.must(s.pg.AwaitConfigLoaded(b.ctx))
	return s.Observe(b.ctx)
}

// restart restarts PostgreSQL. A single start step must suffice for a primary, or a failover would follow.
func (b *fixture) restart(s *testInstance) {
	b.t.Helper()
	b.do(s, ha.Step{Action: ha.Restart, Timeout: ha.PlannedStopTimeout})
	b.do(s, ha.Step{Action: ha.Start})
	s.Observe(b.ctx)
	b.must(s.config.update(b.ctx, func(rc *runtimeConfig) {
		rc.SyncNames = ""
		rc.Open = true
	}))
}

func (b *fixture) sql(s *testInstance, sql string) {
	b.t.Helper()
	conn, err := s.pg.Connect(b.ctx, "postgres")
	b.must(err)
	defer conn.Close(b.ctx)
	_, err = conn.Exec(b.ctx, sql)
	b.must(err)
}

// alterSystem has the effect of ALTER SYSTEM, which is disabled from PostgreSQL 17 on.
func (b *fixture) alterSystem(s *testInstance, text string) {
	b.t.Helper()
	b.must(os.WriteFile(filepath.Join(s.pg.PGData(), "postgresql.auto.conf"), []byte(text), 0o600))
	b.must(s.pg.Reload(b.ctx))
}

func (b *fixture) checkRejected(s *testInstance, cause string, want parameters) {
	b.t.Helper()
	reason, working := s.trial.rejectionOf(&b.task.Cluster.Spec)
	if !strings.Contains(reason, cause) || !maps.Equal(working, want) {
		b.t.Errorf("rejected for %q in favor of %v; want %q and %v", reason, working, cause, want)
	}
}

func TestFallbackAfterFailedStart(t *testing.T) {
	b := newFixture(t)
	s := b.startOpen(parameters{"max_prepared_transactions": "4"})
	b.sql(s, "begin; create table public.sale(); prepare transaction 'forgotten'")
	good := parameters{"max_prepared_transactions": "4", "work_mem": "7MB"}
	b.declare(s, good)

	// The change is undone as a whole, but not the reload before it. A new daemon remembers the rejection.
	bad := parameters{"work_mem": "8MB"}
	if o := b.declare(s, bad); len(o.PendingRestart) != 1 || deviates(o) {
		t.Errorf("before the restart: pending %v, %+v", o.PendingRestart, o)
	}
	b.restart(s)
	b.declare(s, bad)
	s = b.open()
	if o := b.declare(s, bad); !o.SpecRejected || o.AppliedRevision != 0 || o.Details.SpecError == "" {
		t.Errorf("rejected: %v, applied: %d, %+v", o.SpecRejected, o.AppliedRevision, o)
	}
	b.checkRejected(s, "maximum number of prepared transactions", good)

	// After the rollback, the same parameters get another try.
	b.declare(s, good)
	b.sql(s, "rollback prepared 'forgotten'")
	b.declare(s, bad)
	b.restart(s)
	if o := b.declare(s, bad); o.SpecRejected || b.show(s, "max_prepared_transactions") != "0" {
		t.Errorf("still rejected: %+v", o)
	}

	// PostgreSQL reloads this value, but does not start with it.
	b.declare(s, parameters{"work_mem": "9MB", "min_wal_size": "2MB"})
	b.restart(s)
	b.checkRejected(s, "min_wal_size", parameters{"work_mem": "9MB"})

	b.alterSystem(s, "shared_preload_libraries = 'nothing'\n")
	eventually.True(b.t, "a restart is pending", func() bool { return b.declare(s, bad).Settings.RestartHeld })
	b.restart(s)
	if o := b.declare(s, bad); deviates(o) {
		t.Errorf("after a start that failed because of ALTER SYSTEM: %+v", o)
	}
}

// A standby's start proves the limits that it took from its primary, not the lower declared ones.
func TestStandbyProvesOnlyRaisedLimits(t *testing.T) {
	b := newFixture(t)
	s := b.startOpen(parameters{"max_prepared_transactions": "4"})
	b.sql(s, "begin; create table public.sale(); prepare transaction 'forgotten'")
	b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.PlannedStopTimeout})
	b.task.Cluster.Spec.Parameters = nil
	b.do(s, ha.Step{Action: ha.Start, Standby: true})
	if o := b.declare(s, nil); !o.Settings.LimitsRaised || len(o.PendingRestart) > 0 {
		t.Errorf("as a standby: pending %v, %+v", o.PendingRestart, o.Settings)
	}
	b.restart(s)
	b.checkRejected(s, "prepared transactions", parameters{"max_prepared_transactions": "4"})
}

func TestParametersThatAreNotInEffect(t *testing.T) {
	b := newFixture(t)
	with := func(more parameters) parameters {
		p := parameters{"shared_preload_libraries": "auto_explain,pg_stat_statements"}
		maps.Copy(p, more)
		return p
	}
	s := b.startOpen(with(nil))

	b.sql(s, "alter role all set lock_timeout = '1s'")
	for name, value := range (parameters{
		"auto_explain.log_format": "html", "auto_explain.log_fromat": "json", "pg_stat_statements.max": "5",
		"lock_timeout": "2s",
	}) {
		o := b.declare(s, with(parameters{name: value}))
		if !strings.HasPrefix(o.Details.SpecError, name+" ") || o.Details.SpecErrorRevision != b.task.Cluster.Revision {
			t.Errorf("%s = %s: %+v", name, value, o)
		}
	}
	if o := b.declare(s, with(parameters{"app.flavor": "mild"})); o.Details.SpecError != "" || len(o.PendingRestart) > 0 {
		t.Errorf("valid parameters: pending %v, %+v", o.PendingRestart, o)
	}

	b.alterSystem(s, "work_mem = '1MB'\nshared_buffers = '20MB'\n")
	eventually.True(b.t, "ALTER SYSTEM takes effect", func() bool { return b.show(s, "work_mem") == "1MB" })
	o := b.declare(s, with(parameters{"Work_Mem": "48MB"}))
	if got := b.show(s, "work_mem"); got != "48MB" {
		t.Errorf("work_mem = %s, want the declared value", got)
	}
	if !slices.Equal(o.PendingRestart, []string{"shared_buffers"}) || !o.Settings.RestartHeld {
		t.Errorf("after ALTER SYSTEM: pending %v, %+v", o.PendingRestart, o.Settings)
	}
	o = b.declare(s, with(parameters{"pg_stat_statements.max": "8000"}))
	if deviates(o) {
		t.Errorf("a declared change: pending %v, %+v", o.PendingRestart, o)
	}

	// PostgreSQL keeps pending_restart set for a parameter that was added and removed again.
	b.alterSystem(s, "")
	o = b.declare(s, with(parameters{"work_mem": "5MB"}))
	if len(o.PendingRestart) > 0 {
		t.Errorf("after undoing both changes: pending %v", o.PendingRestart)
	}
}

func TestPreview(t *testing.T) {
	b := newFixture(t)
	current := parameters{
		"shared_preload_libraries":  "auto_explain,pg_stat_statements",
		"max_prepared_transactions": "4", "wal_level": "logical",
	}
	s := b.startOpen(current)
	b.sql(s, "select pg_create_logical_replication_slot('feed', 'pgoutput')")
	b.sql(s, "begin; create table public.sale(); prepare transaction 'forgotten'")
	b.sql(s, "alter database template1 set work_mem = '1MB'")
	for _, test := range []struct{ name, value, reloadable, problem, warning string }{
		{name: "pg_stat_statements.max", value: "8000"},
		{name: "pg_stat_statements.save", value: "off", reloadable: "pg_stat_statements.save"},
		{name: "App.Flavor", value: "mild", reloadable: "app.flavor"},
		{name: "auto_explain.log_format", value: "html", reloadable: "auto_explain.log_format", problem: "json"},
		{name: "auto_explain.log_fromat", value: "json", reloadable: "auto_explain.log_fromat", problem: "reserved"},
		{name: "max_prepared_transactions", value: "1"},
		{name: "max_prepared_transactions", value: "0", problem: "'forgotten'"},
		{name: "wal_level", value: "replica", problem: "slots: feed"},
		{name: "work_mem", value: "2MB", warning: "for all roles in database template1"},
	} {
		wanted := maps.Clone(current)
		wanted[test.name] = test.value
		got, err := b.deps.Preview(b.ctx, b.self, b.task.Cluster, wanted)
		b.must(err)
		problems := ""
		warnings := strings.Join(got.Warnings, "")
		for _, p := range got.Problems {
			problems += p.Error()
		}
		matches := func(got, want string) bool { return (got == "") == (want == "") && strings.Contains(got, want) }
		if strings.Join(got.Reloadable, "") != test.reloadable || !matches(problems, test.problem) ||
			!matches(warnings, test.warning) {
			t.Errorf("%s = %s: %+v", test.name, test.value, got)
		}
	}
}

func TestCheckInitOptions(t *testing.T) {
	b := newFixture(t)
	pg := b.open().pg
	for want, options := range map[string]parameters{
		"":            {"locale": "C.UTF-8", "wal-segsize": "64"},
		"klingon":     {"encoding": "klingon"},
		"wal-segsize": {"wal-segsize": "3"},
		"mismatch":    {"locale": "C.UTF-8", "encoding": "LATIN1"},
		"builtin":     {"builtin-locale": "no such builtin"},
	} {
		problem, err := pg.CheckInitOptions(b.ctx, options)
		if err != nil || (problem == "") != (want == "") || !strings.Contains(problem, want) {
			t.Errorf("%v: %q, %v", options, problem, err)
		}
	}
}

// A start can fail for any reason. That must not undo changes that have long been in effect.
func TestUnrelatedFailureKeepsParameters(t *testing.T) {
	reloaded := model.ClusterSpec{Parameters: parameters{"work_mem": "8MB"}}
	trial := &specTrial{started: &model.ClusterSpec{}, effective: &reloaded}
	trial.markWritten(&rendering{declared: reloaded, actual: reloaded}, false)
	if trial.startFailed(errors.New("could not bind IPv4 address")) {
		t.Errorf("falls back to %v", trial.fallback)
	}
}

// deviates reports whether o has any complaint about the settings.
func deviates(o ha.Observation) bool {
	return o.Settings != ha.Settings{} || o.Details.SpecError != "" || o.Details.LoginError != ""
}
