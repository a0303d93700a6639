package wait

import (
	"context"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Operation follows an operation until it ends, and returns it. If it has failed or was canceled, the error has the
// code that the operation gives. It does not wait for an operator, or for a restart that is due after the timeout.
func (w Waiter) Operation(ctx context.Context, id model.OperationID) (op model.Operation, err error) {
	deadline := time.Now().Add(w.Timeout)
	held := func() bool {
		if op.Wait == nil {
			return false
		}
		dueTooLate := op.Kind == model.OpRestart && op.Wait.Until.After(deadline)
		return op.Wait.For == model.WaitFailure || op.Wait.For == model.WaitOperator || dueTooLate
	}
	read := func(ctx context.Context, options client.ReadOptions) error {
		latest, err := w.Client.Operation(ctx, id, options)
		if err == nil && latest.Revision >= op.Revision {
			op = latest
		}
		return err
	}

	err = w.Until(ctx, "", noEvents, func(ctx context.Context) (bool, string, error) {
		err := read(ctx, client.ReadOptions{Consistent: true}) // another daemon may have just changed it
		return err == nil, "", err
	})

	w.interval = 100 * time.Millisecond
	if err == nil && op.Active() {
		err = w.Until(ctx, op.Cluster, op.Index-1, func(ctx context.Context) (bool, string, error) {
			err := read(ctx, client.ReadOptions{})
			if model.CodeOf(err) == model.CodeNotFound {
				err = read(ctx, client.ReadOptions{Consistent: true})
			}
			return !op.Active() || held(), op.String() + ": " + op.Describe(), err
		})
	}

	switch {
	case model.CodeOf(err) == model.CodeUnavailable:
		return op, model.AsError(err).WithHint("the operation continues; follow it with pgctl operation wait %d", id)
	case err == nil && op.Active():
		return op, op.Unfinished()
	case err != nil || op.Error == nil:
		return op, err
	}

	outcome := map[model.OperationPhase]string{model.OpFailed: "failed", model.OpCanceled: "was canceled"}[op.Phase]
	return op, model.AsError(fmt.Errorf("the %s of %s %s: %w", op.Kind, op.Cluster, outcome, op.Error))
}
