package node

import (
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// operation is a step that runs in the background while the agent keeps observing and reporting.
type operation struct {
	task      Task
	cancel    context.CancelCauseFunc
	done      chan error
	startedAt time.Duration // node clock
}

// cancelSuperseded cancels a preemptible operation that is not among steps.
func (a *agent) cancelSuperseded(steps []ha.Step) {
	if a.op == nil || !a.op.task.Preemptible() {
		return
	}
	for _, s := range steps {
		if s.Action == a.op.task.Action && s.Epoch == a.op.task.Epoch && reflect.DeepEqual(s.Rule, a.op.task.Rule) {
			return
		}
	}
	a.cancelOperation(ErrSuperseded)
}

// cancelOutdated cancels an operation of a past epoch that could block the current epoch indefinitely.
func (a *agent) cancelOutdated(l model.Leadership) {
	if a.op != nil && a.op.task.Outdated(a.op.task.View.Leadership, l) {
		a.cancelOperation(ErrSuperseded)
	}
}

// cancelOperation cancels the current operation, if any, and waits for it to return.
func (a *agent) cancelOperation(cause error) {
	if a.op == nil {
		return
	}

	a.op.cancel(cause)
	a.liveness.suspend() // a stalled disk blocks this instance but must not get the daemon restarted
	<-a.op.done
	a.liveness.checkIn()
	a.op = nil
	a.dequeueStep()
}

// startOperation runs a step in the background.
func (a *agent) startOperation(ctx context.Context, task Task) {
	running, cancel := context.WithCancelCause(ctx)
	op := &operation{task: task, cancel: cancel, done: make(chan error, 1), startedAt: a.node.Clock()}
	a.op = op
	a.rejectEpochsBefore(task.View.Leadership.Epoch)

	a.log.Info("step started", "action", task.Action, "reason", task.Reason, "epoch", task.View.Leadership.Epoch)
	go func() {
		op.done <- a.manager.Do(running, task)
		notify(a.wake)
	}()
}

// collectOperation calls finishOperation after v was observed.
func (a *agent) collectOperation(v *ha.InstanceView) {
	if a.finishOperation() {
		v.Postgres.Busy = "looking again" // v predates the end of the step, so it must not be acted on
		notify(a.wake)
	}
}

// finishOperation handles the result of the current operation if it has finished, and reports whether it has.
func (a *agent) finishOperation() bool {
	if a.op == nil || len(a.op.done) == 0 {
		return false
	}

	err := <-a.op.done
	a.op.cancel(nil)
	a.dequeueStep()
	task := a.op.task
	took := a.node.Clock() - a.op.startedAt
	a.log.Info("step finished", "action", task.Action, "duration", took)
	a.op = nil
	if err != nil {
		a.handleStepError(task, took, err)
		return true
	}

	a.failedAt = 0
	if task.Action == ha.Start { // it succeeds only once PostgreSQL is observed running
		a.launchedAt = a.node.Clock()
		return true
	}
	a.lastError = ""
	a.recordSuccess(task.Action)
	return true
}

func (a *agent) handleStepError(task Task, took time.Duration, err error) {
	a.failedAt = a.node.Clock()
	a.failedAfter = took
	a.lastError = err.Error()
	a.lastReasons = model.ReasonsOf(err)
	if _, ok := errors.AsType[ReinitRequiredError](err); ok {
		a.reinitCause = err
	}
	a.log.Warn("step failed", "action", task.Action, "error", err)
	a.recordFailure(task.Action, err)
}

// currentError returns the error of the last step, unless a copy has since got much further than that step did. The
// first attempt of a new standby often fails before the primary admits it, and the second can take hours.
func (a *agent) currentError(now time.Duration) string {
	copying := a.op != nil && a.op.task.Action == ha.Clone
	if copying && now-a.op.startedAt > 2*a.failedAfter+time.Second {
		return ""
	}
	return a.lastError
}
