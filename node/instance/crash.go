package instance

import (
	"cmp"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
)

// crashEventInterval is the least time between two events about crashes of one instance.
const crashEventInterval = time.Minute

// crashReporter records the crashes of PostgreSQL that no other event explains.
type crashReporter struct {
	env
	events sync.WaitGroup

	mu         sync.Mutex
	ran        bool // this daemon has seen PostgreSQL run since the last start step, so the host has not rebooted
	wasPrimary bool
	quietUntil time.Duration
}

func (r *crashReporter) markRunning(primary bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ran = true
	r.wasPrimary = primary
}

// beforeStart records an event if the start follows a crash. It does not wait for the store.
func (r *crashReporter) beforeStart(task *node.Task) {
	l := &task.View.Leadership
	observed := &task.View.Postgres

	r.mu.Lock()
	failedOver := r.wasPrimary && (l.Phase != model.Steady || l.Primary != r.self.Incarnation)
	due := r.ran && observed.Crashed && !observed.OutOfMemory && !failedOver && r.now() >= r.quietUntil
	r.ran = false
	r.mu.Unlock()
	if !due {
		return
	}

	reason, requested := r.pg.ExitReason()
	if requested {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.quietUntil = r.now() + crashEventInterval
	r.events.Go(func() {
		defer panics.ToLog(r.log, "crash-event")
		r.eventf(model.SeverityWarning, model.EventInstanceCrashed,
			"PostgreSQL of %s exited unexpectedly and restarts: %.300s",
			r.self.Name, cmp.Or(untrusted.Line(reason), "its log gives no reason"))
	})
}
