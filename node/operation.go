package node

import (
	"context"
	"reflect"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// operation is a step that runs in the background while the agent keeps observing and reporting.
type operation struct {
	task      Task
	cancel    context.CancelFunc
	done      chan error
	startedAt time.Duration // node clock
}

// cancelSuperseded cancels a preemptible operation that is not among steps.
func (a *agent) cancelSuperseded(steps []ha.Step) {
	if a.op == nil || !a.op.task.Yields() {
		return
	}
	for _, s := range steps {
		if s.Do == a.op.task.Do && s.Epoch == a.op.task.Epoch && reflect.DeepEqual(s.Rule, a.op.task.Rule) {
			return
		}
	}
	a.cancelOperation()
}

// cancelOutdated cancels an operation of a past epoch that could block the current epoch indefinitely.
func (a *agent) cancelOutdated(l model.Leadership) {
	if a.op != nil && a.op.task.Outdated(a.op.task.View.Leadership, l) {
		a.cancelOperation()
	}
}

// cancelOperation cancels the current operation, if any, and waits for it to return.
func (a *agent) cancelOperation() {
	if a.op == nil {
		return
	}
	a.op.cancel()
	a.liveness.checkIn(0) // a stalled disk blocks this instance but must not get the daemon restarted
	<-a.op.done
	a.liveness.checkIn(observeLimit)
	a.op = nil
}
