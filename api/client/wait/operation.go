package wait

import (
	"context"
	"errors"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Operation follows an operation until it ends, and returns it. If it has failed or was canceled, the error has the
// code that the operation gives. It fails with model.CodeRefused as soon as the operation waits for an operator.
func (w Waiter) Operation(ctx context.Context, id model.OperationID) (model.Operation, error) {
	// The daemon that answers may not be the one that has created the operation.
	op, err := w.Client.Operation(ctx, id, client.ReadOptions{})
	if model.CodeOf(err) == model.CodeNotFound {
		op, err = w.Client.Operation(ctx, id, client.ReadOptions{Consistent: true})
	}
	if err == nil && op.Active() {
		w.interval = 100 * time.Millisecond
		err = w.Until(ctx, op.Cluster, op.Index-1, func(ctx context.Context) (bool, string, error) {
			latest, err := w.Client.Operation(ctx, id, client.ReadOptions{})
			if err == nil {
				op = latest
			}
			if wait := op.Wait; wait != nil && (wait.For == model.WaitOperator || wait.For == model.WaitFailure) {
				err = model.Errorf(model.CodeRefused, "the %s of %s %s", op.Kind, op.Cluster, wait.Message).
					WithHint("the operation continues; see pgctl operations %s", op.Cluster)
			}
			return !op.Active(), op.String() + ": " + op.Describe(), err
		})
	}
	if e, ok := errors.AsType[*model.Error](err); ok && e.Code == model.CodeUnavailable {
		return op, e.WithHint("the operation continues; follow it with pgctl operations wait %d", id)
	}
	if err != nil || op.Error == nil {
		return op, err
	}
	outcome := map[model.OperationPhase]string{model.OpFailed: "failed", model.OpCanceled: "was canceled"}[op.Phase]
	return op, model.Errorf(op.Error.Code, "the %s of %s %s: %s", op.Kind, op.Cluster, outcome, op.Error.Message).
		WithHint("%s", op.Error.Hint)
}
