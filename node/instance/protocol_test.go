package instance

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// What the simulator takes for granted of the steps, on a real server. `make mutations` breaks each of it, and sees these tests fail.

func TestAPledgeOutlastsRestarts(t *testing.T) {
	b := newBench(t)
	s := b.started(true)
	up := &upstream{Host: "127.0.0.1", Port: 1, Name: b.self.Incarnation.MemberName(3), Restore: model.TimelineHistory{{Timeline: 1, End: 1}}}
	if err := errors.Join(s.assume(b.ctx, func(p *runtimeConfig) { p.Upstream = up }), s.pg.AwaitRead(b.ctx)); err != nil {
		t.Fatal(err)
	}
	_, err := os.Stat(s.pg.RestorePermit())
	if slot := b.shows(s, "primary_slot_name"); err != nil || slot != b.self.Incarnation.Slot() {
		t.Fatalf("a member streams through the slot %q; its permit to restore: %v", slot, err)
	}
	b.do(s, ha.Step{Do: ha.Detach, Epoch: 4})
	b.do(s, ha.Step{Do: ha.PromiseTo, Epoch: 4})
	if _, err := os.Stat(s.pg.RestorePermit()); err == nil {
		t.Error("it has pledged, and may get more log from the archive")
	}
	if err := errors.Join(s.pg.KillAll(b.ctx), s.pg.Start(b.ctx), s.awaitRunning(b.ctx)); err != nil {
		t.Fatal(err)
	}
	next := b.employ()
	if promise, from := next.Observe(b.ctx).Local.Promise, b.shows(next, "primary_conninfo"); promise != 4 || from != "" {
		t.Errorf("it has pledged to epoch %d, and streams from %q", promise, from)
	}
}

func TestARestartedStandbyTellsItsPositionOnlyAtTheEnd(t *testing.T) {
	b := newBench(t)
	s := b.started(true)
	if o := s.Observe(b.ctx); o.Position.Known() {
		t.Errorf("it says %s before it was seen twice to wait for more", o.Position)
	}
	b.eventually("it never says where its log ends", func() bool { return s.Observe(b.ctx).Position.Known() })
}

func TestAPromotionByHandAcknowledgesNothing(t *testing.T) {
	b := newBench(t)
	conn, err := b.started(true).pg.Connect(b.ctx, "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(b.ctx)
	if _, err := conn.Exec(b.ctx, "select pg_promote()"); err != nil {
		t.Fatal(err)
	}
	short, cancel := context.WithTimeout(b.ctx, time.Second)
	defer cancel()
	if _, err := conn.Exec(short, "create table public.t ()"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a commit does not wait: %v", err)
	}
}

func TestACrashedLeaderIsClosedAndRemembersItsRule(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	older, rule := model.SyncRule{Primary: b.self.Incarnation, Version: 1}, model.SyncRule{Primary: b.self.Incarnation, Version: 2}
	b.do(s, ha.Step{Do: ha.Confirm, Epoch: 1, Rule: &rule, Joint: &rule})
	b.do(s, ha.Step{Do: ha.Open, Epoch: 1})
	if err := s.pg.KillAll(b.ctx); err != nil {
		t.Fatal(err)
	}
	s = b.employ()
	b.do(s, ha.Step{Do: ha.Start})
	if open, names := s.Observe(b.ctx).Open, b.shows(s, "synchronous_standby_names"); open || names != config.Nobody {
		t.Errorf("open: %t; commits wait for %q", open, names)
	}
	task := b.task
	task.Step = ha.Step{Do: ha.Confirm, Epoch: 1, Rule: &older, Joint: &older}
	if err := s.Do(b.ctx, task); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("an older rule: %v", err)
	}
}

func TestMembersMakeAnIdleLeaderWrite(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	before := model.LSN(0)
	for range 4 {
		seen := s.pg.ProbePrimary(b.ctx, s.pg.Upstream("127.0.0.1", s.pg.Port, "pgctl-probe"))
		if seen.Written <= before {
			t.Fatalf("its log stays at %s: %+v", before, seen)
		}
		before = seen.Written
	}
}

// A leader resumes, and its daemon is gone before its commits wait for the new epoch's names. Members vouched for it for ever
// (seed 751629).
func TestAMemberCountsOnlyUnderTheNameThatCommitsWaitFor(t *testing.T) {
	b := newBench(t)
	s := b.started(false)
	names := config.SyncNames(1, []string{b.self.Incarnation.MemberName(1)})
	if err := errors.Join(s.assume(b.ctx, func(p *runtimeConfig) { p.Names = names }), s.pg.AwaitRead(b.ctx)); err != nil {
		t.Fatal(err)
	}
	for epoch, counts := range map[model.Epoch]bool{1: true, 2: false} {
		s.runtimeConfig.Upstream = &upstream{Name: b.self.Incarnation.MemberName(epoch)}
		if p := s.ProbePrimary(b.ctx, "127.0.0.1", s.pg.Port); p.Counts != counts || p.Needs != 1 {
			t.Errorf("as a member of epoch %d: %+v", epoch, p)
		}
	}
}
