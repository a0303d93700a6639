package instance

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
)

// eventf records an event about the instance.
func (e env) eventf(severity model.Severity, kind model.EventKind, format string, args ...any) {
	e.detailedEventf(severity, kind, model.EventDetails{}, format, args...)
}

// detailedEventf is like eventf for a kind that has details.
func (e env) detailedEventf(
	severity model.Severity, kind model.EventKind, details model.EventDetails, format string, args ...any,
) {
	e.recordEvent(e.event(severity, kind, details, fmt.Sprintf(format, args...)))
}

// event returns an event about the instance.
func (e env) event(severity model.Severity, kind model.EventKind, details model.EventDetails, text string) model.Event {
	return model.Event{
		Severity: severity,
		Cluster:  e.self.Cluster,
		Instance: e.self.Name,
		Host:     e.self.Host,
		Kind:     kind,
		Message:  text,
		Details:  details,
	}
}

// errorReporter turns errors of the ordered reconcilers into events. It is not safe for concurrent use.
type errorReporter struct {
	env
	last string
}

// report records err as a warning unless it repeats the previous one.
func (r *errorReporter) report(kind model.EventKind, err error) {
	if text := kind.String() + err.Error(); text != r.last {
		r.last = text
		r.eventf(model.SeverityWarning, kind, "%v", err)
	}
}

// repairReportInterval is the minimum time between two events for the same repair.
const repairReportInterval = 30 * time.Second

// repairReporter reports manual changes to the configuration files that pgctl has reverted. It queues them because
// repairs also happen during steps, which must not wait for an event to be recorded.
type repairReporter struct {
	env
	last   string
	lastAt time.Duration

	mu    sync.Mutex
	queue []string
}

func (r *repairReporter) add(repair string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, repair)
}

// Reconcile records the queued repairs as events.
func (r *repairReporter) Reconcile(context.Context, node.Task) error {
	r.mu.Lock()
	queue := r.queue
	r.queue = nil
	r.mu.Unlock()

	for _, repair := range queue {
		if now := r.now(); repair != r.last || now-r.lastAt > repairReportInterval {
			r.last = repair
			r.lastAt = now
			r.eventf(model.SeverityWarning, model.EventSettingsGuarded, "%s", repair)
		}
	}
	return nil
}
