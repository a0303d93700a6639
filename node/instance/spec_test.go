package instance

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// TestARefusedDeclarationDoesNotHoldSteps: pg_hba lines that the server does not accept.
func TestARefusedDeclarationDoesNotHoldSteps(t *testing.T) {
	b := newBench(t)
	s := b.started(true)
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Open = true }); err != nil {
		t.Fatal(err)
	}
	b.task.Cluster.Spec.HBA = []string{"hostssl all all 0.0.0.0/0 peer"}
	s.know(b.task)
	if refused, err := s.configure(b.ctx); model.CodeOf(refused) != model.CodeInvalid || err != nil {
		t.Fatalf("upkeep says %v, %v", refused, err)
	}
	s = b.employ()
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Upstream = &upstream{Host: "127.0.0.1", Port: 1, Name: "pgctl.aaaaaaaa@2"} }); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Detach, Epoch: 4})
	if s.accepted != nil && len(s.accepted.HBA) > 0 {
		t.Error("a closed server is not shown the lines for users, and passes for having taken them")
	}
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Open = true }); err != nil {
		t.Errorf("it cannot be opened: %v", err)
	}
}

// TestADeclarationThatEndsTheServer: a library that is not there shows only when the server starts. It goes on with what was
// declared before, also for the next daemon, until that is repaired or something else is declared.
func TestADeclarationThatEndsTheServer(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	tend := func() string {
		t.Helper()
		b.task.Cluster.Revision++
		s.know(b.task)
		refused, err := s.configure(b.ctx)
		if err == nil {
			err = s.pg.AwaitRead(b.ctx)
		}
		if err == nil {
			err = s.audit(b.ctx)
		}
		if err == nil && refused == nil {
			err = s.settle()
		}
		if err != nil {
			t.Fatal(err)
		}
		if o := s.Observe(b.ctx); o.Refuses != (refused != nil) {
			t.Errorf("it reports %v, and says %v", o.Refuses, refused)
		}
		return fmt.Sprint(refused)
	}
	restart := func() (failed int) {
		t.Helper()
		b.do(s, ha.Step{Do: ha.Restart, Budget: ha.StopFailover})
		task := b.task
		task.Step = ha.Step{Do: ha.Start}
		for err := s.Do(b.ctx, task); err != nil; err = s.Do(b.ctx, task) {
			if failed++; failed == 5 {
				t.Fatalf("it does not come back: %v", err)
			}
		}
		if o := s.Observe(b.ctx); o.State != ha.Running {
			t.Fatalf("it is %s", o.State)
		}
		return failed
	}
	declare := func(parameters map[string]string) {
		b.task.Cluster.Spec.Parameters = parameters
	}
	none := fmt.Sprint(error(nil))
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Open = true }); err != nil {
		t.Fatal(err)
	}
	if said := tend(); said != none {
		t.Fatal(said)
	}
	declare(map[string]string{"shared_preload_libraries": "pg_stat_statments", "work_mem": "7MB"})
	if said := tend(); said != none {
		t.Fatalf("who only reads it cannot know: %s", said)
	}
	if failed := restart(); failed != vainStarts {
		t.Errorf("%d starts failed", failed)
	}
	s = b.employ()
	if said := tend(); !strings.Contains(said, "pg_stat_statments") || b.shows(s, "work_mem") != "4MB" {
		t.Errorf("it says %q and has work_mem %s", said, b.shows(s, "work_mem"))
	}
	if failed := restart(); failed != vainStarts { // an operator thinks that it is repaired
		t.Errorf("ordered anew, %d starts failed", failed)
	}
	declare(map[string]string{"work_mem": "8MB"})
	if said := tend(); said != none || b.shows(s, "work_mem") != "8MB" {
		t.Errorf("the next declaration: %s, and work_mem is %s", said, b.shows(s, "work_mem"))
	}
}

// TestMembersComeFirst: readers of the log have taken all places for WAL senders, of which the agent and members need some.
func TestMembersComeFirst(t *testing.T) {
	b := newBench(t)
	b.task.Cluster.Spec.Parameters = map[string]string{"max_wal_senders": "10"}
	s := b.started(false)
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Names, p.Open = "", true }); err != nil {
		t.Fatal(err)
	}
	conn, err := s.pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(b.ctx)
	if _, err := conn.Exec(b.ctx, "create role reader login replication superuser password 'secret'"); err != nil {
		t.Fatal(err)
	}
	read := func() error {
		c, err := pgx.Connect(b.ctx, fmt.Sprintf("host=127.0.0.1 port=%d user=reader password=secret dbname=postgres replication=database sslmode=require", b.task.Cluster.Port))
		if err == nil {
			t.Cleanup(func() { _ = c.Close(context.WithoutCancel(b.ctx)) })
		}
		return err
	}
	if err := s.pg.Close(); err != nil { // as after a restart of the daemon
		t.Fatal(err)
	}
	for range 10 {
		if err := read(); err != nil {
			t.Fatal(err)
		}
	}
	if err := read(); err == nil {
		t.Fatal("there is room left")
	}
	if o := s.Observe(b.ctx); o.State != ha.Running {
		t.Errorf("it cannot be looked at: %s, %s", o.State, o.Detail)
	}
	if err := s.makeWay(b.ctx); err != nil {
		t.Fatal(err)
	}
	for range keptSenders {
		if err := read(); err != nil {
			t.Errorf("a member finds no place: %v", err)
		}
	}
}

// TestSegmentsOfAnySize: the server's own defaults are too small for large ones.
func TestSegmentsOfAnySize(t *testing.T) {
	b := newBench(t)
	b.task.Cluster.Spec.InitDB = map[string]string{"wal-segsize": "64"}
	if size := b.shows(b.started(false), "max_wal_size"); size != "4GB" {
		t.Errorf("max_wal_size is %s", size)
	}
}
