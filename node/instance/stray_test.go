package instance

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestAServerThatSomebodyElseStarted: by hand, or by a unit of the distribution, with a configuration in which commits wait
// for nobody and a socket elsewhere. It is known for what it is without being asked, and can be stopped.
func TestAServerThatSomebodyElseStarted(t *testing.T) {
	b := newBench(t)
	var told []string
	b.around.RecordEvent = func(e model.Event) { told = append(told, e.Kind) }
	s := b.started(false)
	if o := s.Observe(b.ctx); o.Stray {
		t.Fatal("our own server passes for another's")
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
	foreign.Dir, foreign.Env = "/", []string{"HOME=/var/lib/postgresql", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	if out, err := foreign.CombinedOutput(); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	o := s.Observe(b.ctx)
	if !o.Stray {
		t.Fatalf("nobody would notice: %+v", o.Server)
	}
	task := b.task
	task.View.Server, task.Step = o.Server, ha.Step{Do: ha.Stop, Budget: ha.StopFailover}
	if err := s.Do(b.ctx, task); err != nil {
		t.Fatal(err)
	}
	if o := s.Observe(b.ctx); o.State != ha.Down || o.Crashed || !strings.Contains(strings.Join(told, " "), "instance.stray") {
		t.Errorf("%s, crashed: %v; told was %v", o.State, o.Crashed, told)
	}
	b.do(s, ha.Step{Do: ha.Start})
	if o := s.Observe(b.ctx); o.Stray || o.State != ha.Running {
		t.Errorf("started by us: %+v", o.Server)
	}
}

// TestWhoServesIsNotPutAside: a cluster of the same name was declared that the store did not know any more, and nobody leads the
// new one yet.
func TestWhoServesIsNotPutAside(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	if err := s.noteLocal(func(l *ha.Local) { l.Rule = &ha.RuleMark{Epoch: 1, Version: 1} }); err != nil {
		t.Fatal(err)
	}
	b.self.Incarnation = "bbbbbbbb"
	if _, err := Open(b.around, b.self, b.task.Cluster); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("another life takes its place: %v", err)
	}
	if !runsIn(s.pg.Dir()) {
		t.Error("it was stopped")
	}
}

// A restored store names an earlier life, and this one has pledged in an election that the store has forgotten.
func TestWhoOnlyPledgedMakesWayOnceALeaderIsProven(t *testing.T) {
	pledged, led := ha.Local{Promise: 5}, ha.Local{Promise: 5, Rule: &ha.RuleMark{Epoch: 5}}
	l := model.Leadership{Epoch: 4, Phase: model.Unknown}
	if newerThan(pledged, l) == "" {
		t.Error("it is put aside while nobody knows who leads")
	}
	if l.Phase = model.Steady; newerThan(pledged, l) != "" || newerThan(led, l) == "" {
		t.Errorf("who pledged stays since %q, who led since %q", newerThan(pledged, l), newerThan(led, l))
	}
}
