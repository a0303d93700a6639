package control

import "context"

// CancelAfterPrepare opens a new session for the agent, and has PostgreSQL cancel the transaction in which observeSQL
// is prepared there. It returns that error.
func (i *Instance) CancelAfterPrepare(ctx context.Context) error {
	i.closeSession(ctx)
	return i.exec(ctx, "prepare pgctl_observe as "+observeSQL+"; select pg_cancel_backend(pg_backend_pid()), pg_sleep(1)")
}

// ExecInSession runs a statement in the agent's session.
func (i *Instance) ExecInSession(ctx context.Context, sql string) error { return i.exec(ctx, sql) }
