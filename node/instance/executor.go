package instance

import (
	"context"
	"errors"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

// executor dispatches the steps that ha.Act returns. The simulator (node/ha/sim) models the same steps, so a change
// to the order of I/O in a step must be made there too.
type executor struct {
	pg        *control.Instance
	bootstrap *bootstrapSteps
	starter   *startSteps
	stopper   *stopSteps
	standby   *standbySteps
	primary   *primarySteps
	startup   *startupTracker
	slots     *slotManager
	guard     *leaseGuard
	access    *accessKeeper
	following *followingSteps
	space     *spaceKeeper
}

func (e *executor) execute(ctx context.Context, task node.Task) error {
	e.makeRoom(task)
	if task.View.Leadership.Phase == model.Following {
		if done, err := e.following.execute(ctx, task); done {
			return e.endJob(ctx, err)
		}
	}

	switch task.Action {
	case ha.Initialize:
		return e.endJob(ctx, e.bootstrap.initialize(ctx, task))
	case ha.Clone:
		return e.endJob(ctx, e.bootstrap.clone(ctx, task))
	case ha.Start:
		return e.starter.start(ctx, task)
	case ha.Stop:
		return e.stopper.stop(ctx, task)
	case ha.Detach:
		return e.standby.detach(ctx, task)
	case ha.ScanWAL:
		return e.startup.readWALEnd(ctx)
	case ha.RecordCurrent:
		return e.standby.recordCurrent()
	case ha.RecordPromise:
		return e.standby.promise(task)
	case ha.Follow, ha.CatchUp:
		return e.standby.follow(ctx, task)
	case ha.Rewind:
		return e.endJob(ctx, e.standby.rewind(ctx, task))
	case ha.Promote:
		return e.primary.promote(ctx, task)
	case ha.ReconcileSlots:
		return e.slots.ensure(ctx, task)
	case ha.Confirm:
		return e.primary.confirm(ctx, task)
	case ha.Open:
		return e.primary.open(ctx, task)
	case ha.Close:
		return e.stopper.closeOrStop(ctx, task)
	case ha.Restart:
		return e.stopper.restart(ctx, task)
	case ha.Reload:
		return e.pg.ReloadAndWait(ctx)
	case ha.Checkpoint:
		e.access.tryEnsure(ctx, task) // standbys log in to the target before it is promoted
		return e.pg.PrepareStop(ctx)
	case ha.ResumeReplay:
		return e.standby.resumeReplay(ctx)
	case ha.Arm:
		return e.guard.arm(task)
	case ha.Disarm:
		return e.guard.disarm()
	}
	return model.Errorf(model.CodeInternal, "unknown step %q", task.Action)
}

// makeRoom releases reserved disk space for the steps that need it. A stop that fences must not touch a disk first.
func (e *executor) makeRoom(task node.Task) {
	switch {
	case task.Action == ha.Start:
		e.space.makeRoom(!task.Standby || task.ReadOnly)
	case task.Action == ha.Promote, task.Action == ha.Stop && task.Epoch != 0:
		e.space.makeRoom(true)
	case task.Action == ha.Confirm: // its probe record may begin a segment; part of the reserve remains for a start
		e.space.makeRoom(false)
	}
}

// endJob kills the job of a step that was superseded, and passes on the step's error. If the daemon is stopping
// instead, the job keeps running for the next one.
func (e *executor) endJob(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case err == nil:
	case errors.Is(cause, node.ErrUnassigned):
		return errors.Join(err, e.pg.AbortJob())
	case errors.Is(cause, node.ErrSuperseded):
		return errors.Join(err, e.pg.StopJob())
	}
	return err
}
