package instance

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// PostgreSQL is started manually, without synchronous replication and with another socket directory. pgctl
// detects that without connecting, and can stop it.
func TestExternalStartIsDetected(t *testing.T) {
	b := newFixture(t)
	var reported []string
	b.deps.RecordEvent = func(e model.Event) { reported = append(reported, e.Kind.String()) }
	s := b.start(false)
	if o := s.Observe(b.ctx); o.StartedExternally {
		t.Fatal("PostgreSQL started by pgctl is reported as started externally")
	}
	if err := s.pg.KillAll(b.ctx); err != nil {
		t.Fatal(err)
	}
	start := []string{
		filepath.Join(s.pg.Version.Bin, "pg_ctl"), "-D", s.pg.PGData(), "-l", "/dev/null", "-w",
		"-o", "-c synchronous_standby_names= -c unix_socket_directories=" + s.pg.PGData(), "start",
	}
	if os.Getuid() == 0 {
		start = append([]string{"runuser", "-u", "postgres", "--"}, start...)
	}
	foreign := exec.CommandContext(b.ctx, start[0], start[1:]...)
	foreign.Dir = "/"
	foreign.Env = []string{"HOME=/var/lib/postgresql", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	if out, err := foreign.CombinedOutput(); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	o := s.Observe(b.ctx)
	if !o.StartedExternally {
		t.Fatalf("external start was not detected: %+v", o.PostgresStatus)
	}
	task := b.task
	task.View.Postgres = o.PostgresStatus
	task.Step = ha.Step{Action: ha.Stop, Timeout: ha.FailoverStopTimeout}
	if err := s.Do(b.ctx, task); err != nil {
		t.Fatal(err)
	}
	o = s.Observe(b.ctx)
	if o.State != ha.Down || o.Crashed || !strings.Contains(strings.Join(reported, " "), "instance.stray") {
		t.Errorf("state = %s, crashed = %v, events = %v", o.State, o.Crashed, reported)
	}
	b.do(s, ha.Step{Action: ha.Start})
	if o := s.Observe(b.ctx); o.StartedExternally || o.State != ha.Running {
		t.Errorf("after a start by pgctl: %+v", o.PostgresStatus)
	}
}

// The store has lost a cluster, and a new one with the same name has no primary yet. The old primary must
// keep running.
func TestRunningPrimaryIsNotRetired(t *testing.T) {
	b := newFixture(t)
	s := b.start(false)
	if err := s.state.updateLocal(func(l *ha.Local) { l.Rule = &ha.RuleVersion{Epoch: 1, Version: 1} }); err != nil {
		t.Fatal(err)
	}
	b.self.Incarnation = "bbbbbbbb"
	if _, err := Open(b.deps, b.self, b.task.Cluster); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("Open() of another incarnation = %v, want a refusal", err)
	}
	if !isRunning(s.pg.Dir()) {
		t.Error("running primary was stopped")
	}
}

// A restored store assigns an earlier incarnation, while this one made a promise in an election that the
// store has lost.
func TestStandbyIsRetiredOncePrimaryIsKnown(t *testing.T) {
	standby := ha.Local{Promise: 5}
	primary := ha.Local{Promise: 5, Rule: &ha.RuleVersion{Epoch: 5}}
	l := model.Leadership{Epoch: 4, Phase: model.Unknown}
	if reasonToKeep(standby, l) == "" {
		t.Error("incarnation would be retired while the primary is unknown")
	}
	l.Phase = model.Steady
	if reasonToKeep(standby, l) != "" || reasonToKeep(primary, l) == "" {
		t.Errorf("reason to keep a standby = %q, a primary = %q", reasonToKeep(standby, l), reasonToKeep(primary, l))
	}
}
