package instance

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// A data directory that was replaced by an older copy is detected by the position recorded outside it. A
// crash is not mistaken for that.
func TestRolledBackDataDirIsRefused(t *testing.T) {
	b := newFixture(t)
	var now time.Duration
	b.deps.Clock = func() time.Duration { return now }
	s := b.start(false)
	data := s.pg.PGData()
	b.recordPosition(s, &now)
	b.stop(s)
	b.copyDir(data, data+".older")

	b.do(s, ha.Step{Action: ha.Start})
	b.recordPosition(s, &now)
	if err := s.pg.KillAll(b.ctx); err != nil {
		t.Fatal(err)
	}
	if o := s.Observe(b.ctx); o.State != ha.Down || o.DirectoryError != "" {
		t.Fatalf("after a crash: %s %q", o.State, o.DirectoryError)
	}
	b.do(s, ha.Step{Action: ha.Start}) // recovers past the recorded position
	b.recordPosition(s, &now)
	b.stop(s)
	if o := s.Observe(b.ctx); o.DirectoryError != "" {
		t.Fatalf("current data directory was refused: %s", o.DirectoryError)
	}

	for _, step := range [][2]string{{data, data + ".newest"}, {data + ".older", data}} {
		if err := os.Rename(step[0], step[1]); err != nil {
			t.Fatal(err)
		}
	}
	late := b.task // a step that was decided before the replacement
	late.Step = ha.Step{Action: ha.Start}
	if err := s.Do(b.ctx, late); model.CodeOf(err) != model.CodeRefused {
		t.Fatalf("started: %v", err)
	}
	o := b.open().Observe(b.ctx)
	file := filepath.Join(s.pg.Dir(), "position.json")
	if !strings.Contains(o.DirectoryError, "was replaced with an older copy") ||
		!strings.Contains(o.DirectoryError, file) {
		t.Fatalf("failure = %q", o.DirectoryError)
	}
	if steps := ha.Act(ha.InstanceView{Self: b.self, Postgres: o.PostgresStatus, Local: o.Local}); len(steps) > 0 {
		t.Errorf("steps = %v, want none", steps)
	}
}

// recordPosition writes a WAL record and reconciles until its position is recorded.
func (b *fixture) recordPosition(s *testInstance, now *time.Duration) {
	b.t.Helper()
	note := func() string {
		text, _ := os.ReadFile(filepath.Join(s.pg.Dir(), "position.json"))
		return string(text)
	}
	before := note()
	if _, err := s.pg.FlushedProbe(b.ctx); err != nil {
		b.t.Fatal(err)
	}
	recorder := &positionRecorder{env: s.env}
	eventually.True(b.t, "the position is recorded", func() bool {
		*now += positionInterval
		task := b.task
		task.View.Postgres = s.Observe(b.ctx).PostgresStatus
		if err := recorder.Reconcile(b.ctx, task); err != nil {
			b.t.Fatal(err)
		}
		return note() != before
	})
}

func (b *fixture) stop(s *testInstance) {
	b.t.Helper()
	if _, err := s.pg.Stop(context.WithoutCancel(b.ctx), 3*time.Second); err != nil {
		b.t.Fatal(err)
	}
}

func (b *fixture) copyDir(from, to string) {
	b.t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		b.t.Fatalf("cp: %v %s", err, out)
	}
}
