package wait

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
)

// Operation follows an operation until it ends, and returns it with [model.Operation.Err]. If it awaits a person, a
// maintenance window or its time, or is queued behind one that does, the error is [model.Operation.Unfinished].
func (w Waiter) Operation(ctx context.Context, id model.OperationID) (op model.Operation, err error) {
	deadline := time.Now().Add(w.Timeout)
	held := func(ctx context.Context) bool {
		if w.Patient {
			return w.isHeld(ctx, op, deadline)
		}
		return w.isHeld(ctx, op, time.Now())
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
			return !op.Active() || held(ctx), op.String() + ": " + op.Describe(), err
		})
	}

	switch {
	case model.CodeOf(err) == model.CodeUnavailable:
		return op, model.AsError(err).WithHint("the operation continues; follow it with pgctl operation wait %d", id)
	case err == nil && op.Active():
		return op, op.Unfinished()
	case err != nil:
		return op, err
	}
	return op, op.Err()
}

// isHeld reports whether op cannot go on by itself until the time t.
func (w Waiter) isHeld(ctx context.Context, op model.Operation, t time.Time) bool {
	if !op.Queued() {
		return op.Wait.Outlasts(t)
	}

	all, _ := w.Client.Operations(ctx, op.Cluster, client.ReadOptions{}) // the next poll asks again
	return slices.ContainsFunc(all.Operations, func(other model.Operation) bool {
		return other.ID < op.ID && op.Kind.During(other.Kind) == model.AdmitQueued && other.Wait.Outlasts(t)
	})
}
