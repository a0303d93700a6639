package operations

import (
	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// Halted returns the operation as canceled if its cluster is deleted, and as waiting if that is stopped. If neither
// holds, halted is false.
func (v View) Halted() (op model.Operation, halted bool) {
	if v.Cluster.Deleted != nil {
		return v.Operation.Cancel("cluster %s was deleted", v.Cluster.Name), true
	}
	return v.Operation.Await(model.WaitOperator, "waits until numberOfInstances is above 0"), v.Cluster.Spec.Instances == 0
}

// Run returns the operation as running a step that has no progress.
func (v View) Run(format string, args ...any) model.Operation {
	v.Operation.Progress = model.Progress{}
	return v.Operation.Run(format, args...)
}

// Copying returns the operation with the progress of an instance that is getting its data.
func (v View) Copying(i model.Instance) model.Operation {
	live := v.Status(i)
	v.Operation = v.Operation.WithFindings(live.RestoreFindings)

	switch {
	case live.State == api.StateUnreachable:
		return v.Operation.Await(model.WaitCluster, "waits for host %s, which is unreachable", i.Host)
	case live.Copied > 0:
		op := v.Run("copying the data to %s on %s", i.Name, i.Host)
		op.Progress = model.Progress{Done: live.Copied, Total: live.ToCopy}
		return op
	case live.LastError != "":
		return v.Operation.AwaitRetry(model.WaitCluster, live.LastErrorReasons,
			"will be retried, because %s has failed: %s", i.Name, live.LastError)
	case live.Activity != "":
		return v.Run("%s: %.200s", i.Name, live.Activity)
	}
	return v.Run("starting %s on %s", i.Name, i.Host)
}
