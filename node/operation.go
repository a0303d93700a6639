package node

import (
	"context"
	"reflect"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// operation is a step that runs beside the loop, so that observing and reporting go on.
type operation struct {
	task      Task
	cancel    context.CancelFunc
	done      chan error
	startedAt time.Duration // on the node's clock
}

// cancelSuperseded cancels a yielding operation that is no longer what should be done.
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

// cancelOutdated ends an operation whose epoch is over and that could hold up the next one for ever.
func (a *agent) cancelOutdated(l model.Leadership) {
	if a.op != nil && a.op.task.Outdated(a.op.task.View.Leadership, l) {
		a.cancelOperation()
	}
}

// cancelOperation cancels whatever is being done and waits for its end.
func (a *agent) cancelOperation() {
	if a.op == nil {
		return
	}
	a.op.cancel()
	a.liveness.checkIn(0) // a disk that stalls holds up this instance, not the daemon
	<-a.op.done
	a.liveness.checkIn(observeLimit)
	a.op = nil
}
