package core

import (
	"cmp"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/operations"
)

// restartState is what is left of a restart. Each name is that of one such instance, or "".
type restartState struct {
	causes  model.RestartCauses
	pending string // it has yet to restart
	unready string // the restart concerns it, and it is not back
	blocker string // it is not ready, so that no other may restart
	touched bool   // the store has changed an instance since the operation began
}

func restartStateOf(v operations.View) (s restartState) {
	task := v.Leadership.Scheduled
	deferred := task != nil && task.Task == model.TaskRestart && task.Pending
	for _, i := range v.Instances {
		live := v.Status(i)
		if live.RestartHeld || deferred {
			live.PendingRestart = nil
		}

		// A restart resets these revisions before it advances Restarted.
		ready := serves(v, i) && live.Restarted == i.Restart &&
			max(live.AppliedRevision, live.SpecErrorRevision) >= v.Cluster.Revision
		if !ready {
			s.blocker = i.Name
		}
		s.causes.Add(i.PendingRestart, live.PendingRestart)
		s.touched = s.touched || i.Revision > v.Operation.Index

		switch target := v.Operation.Target; {
		case i.Desired == model.DesiredRemoved || (target != "" && target != i.Name):
		case i.PendingRestart != "" || (len(live.PendingRestart) > 0 && live.Restarted == i.Restart):
			s.pending = i.Name
		case !ready:
			s.unready = i.Name
		case live.LimitsRaised && target == "" && v.Cluster.Spec.Tags[i.Name].Delay == 0:
			s.pending = i.Name // it restarts again once it can lower them
		}
	}
	return s
}

// trackRestart follows a rolling restart. The controller takes its steps once a model.Rollout admits them.
func trackRestart(v operations.View) model.Operation {
	op := v.Operation
	c := &v.Cluster
	s := restartStateOf(v)
	m := v.State.Maintenance()
	rollout := m.Rollout(c.Name, model.WorkRestart)
	done := s.pending == "" && s.unready == ""
	_, exists := v.State.Instance(op.Target)

	wait := func(w *model.Wait) model.Operation {
		op.Phase = model.OpPending
		op.Wait = w
		op.Step = ""
		return op
	}

	switch admission := m.RestartWait(c, s.causes, v.Now); {
	case c.Status.Rollback != nil && c.Revision > op.Index:
		return op.Fail(model.Errorf(model.CodeRefused, "%s: %s", c.Status.Rollback.Summary(), c.Status.Rollback.Reason))
	case op.Target != "" && !exists:
		return op.Cancel("%s was removed", op.Target)
	case done && op.Started.IsZero() && !s.touched && c.Revision > op.Index:
		return op.Cancel("the manifest no longer needs it")
	case done:
		return op.Succeed("%s has restarted and accepts connections", cmp.Or(op.Target, "every instance that needed it"))
	case rollout.Failure != "" && !rollout.FailedAt.Before(op.Created),
		rollout.Failure != "" && op.Phase == model.OpRunning && !rollout.Running: // a retry has timed out
		return op.Fail(model.Errorf(model.CodeRefused, "%s", rollout.Failure).
			WithHint("%s", (&api.MaintenanceStatus{Failure: rollout.Failure}).Hint(c.Name)))
	case s.pending != "" && admission != nil:
		return wait(admission)
	case s.pending != "" && v.Leadership.Paused:
		return wait(&model.Wait{For: model.WaitOperator, Message: "waits for pgctl cluster resume " + c.Name})
	case !rollout.Running && s.blocker != "":
		return wait(&model.Wait{For: model.WaitCluster, Message: "waits until " + s.blocker + " is ready"})
	case !rollout.Running:
		return wait(nil)
	case !v.Leadership.Phase.Stable():
		return op.Run("changing the primary")
	case s.blocker != "":
		return op.Run("waiting until %s is ready", cmp.Or(s.unready, s.blocker))
	}
	return op.Run("preparing to restart the next instance")
}
