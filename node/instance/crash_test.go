package instance

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// Only a crash that is restarted in place is recorded, and a crash loop only once.
func TestCrashIsRecorded(t *testing.T) {
	b := newFixture(t)
	crashes := make(chan string, 8)
	b.deps.RecordEvent = func(e model.Event) {
		if e.Kind == model.EventInstanceCrashed {
			crashes <- e.Message
		}
	}
	s := b.start(false)

	crash := func() { b.must(syscall.Kill(b.pidOf(s, "checkpointer"), syscall.SIGKILL)) }
	shutDown := func() {
		_, err := s.pg.Stop(b.ctx, time.Minute)
		b.must(err)
	}
	restartAfter := func(end func(), phase model.Phase, want int) {
		t.Helper()
		eventually.True(t, "it runs", func() bool { return s.Observe(b.ctx).State == ha.Running })
		end()
		eventually.True(t, "it is down", func() bool { return s.Observe(b.ctx).Crashed })

		b.task.View.Postgres.Crashed = true
		b.task.View.Leadership = model.Leadership{Phase: phase, Primary: b.self.Incarnation}
		b.do(s, ha.Step{Action: ha.Start})
		s.crashes.events.Wait()
		if len(crashes) != want {
			t.Fatalf("%d events; want %d", len(crashes), want)
		}
	}

	restartAfter(shutDown, model.Steady, 0)
	restartAfter(crash, model.Recruiting, 0)
	restartAfter(crash, model.Steady, 1)
	restartAfter(crash, model.Steady, 1)
	if message := <-crashes; !strings.Contains(message, "terminated by signal 9") {
		t.Errorf("event lacks the reason: %s", message)
	}
}
