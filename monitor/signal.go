package monitor

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	osprocess "github.com/pgctl/pgctl/system/process"
)

// signalSQL checks and signals process $1 in one statement, to keep the time between the two short. $2 selects
// terminate instead of cancel; $3 lists pgctl's roles.
//
// A cancel that arrives while a commit waits for standbys makes the commit report success although no standby may have
// it, so a failover could lose it (fact P9 in package facts). So does a cancel that arrives while the commit record is
// being written, and that phase cannot be told from the rest of the statement. A transaction that has written is
// therefore canceled only while it waits for a lock or sleeps. Short statements are never canceled, since the session
// may be in its next commit when the signal arrives. Terminating is always safe: the client gets an error.
const signalSQL = `select case
	when backend_type not in ('client backend', 'parallel worker', 'autovacuum worker', 'walsender')
		or pg_get_userbyid(usesysid) = any($3) then 'internal'
	when $2 then pg_terminate_backend(pid)::text
	when wait_event = 'SyncRep' then 'waiting'
	when state is distinct from 'active' then 'idle'
	when backend_xid is not null and backend_type <> 'autovacuum worker'
		and current_setting('synchronous_standby_names') <> ''
		and (wait_event_type = 'Lock' or wait_event = 'PgSleep') is not true then 'writing'
	when query_start > clock_timestamp() - interval '1 s' then 'young'
	else pg_cancel_backend(pid)::text end
	from pg_stat_get_activity($1)`

// A Signal is a request to interrupt a process.
type Signal struct {
	PID       int
	Started   int64 // as in pgview.Process; 0 accepts any process with the PID
	Terminate bool  // end the session instead of canceling its query
}

// Send signals a backend of a local instance. It uses a connection of its own, so that it does not wait for a sample.
// It fails with model.CodeNotFound if the process is gone, and with model.CodeRefused if it belongs to PostgreSQL or
// pgctl or if a cancel could acknowledge a commit that no standby has.
func (s *Sampler) Send(ctx context.Context, name string, signal Signal) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	pg, err := s.options.Locate(name)
	if err != nil {
		return err
	}
	conn, err := connect(ctx, pg)
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "cannot connect to %s: %w", name, briefError(err))
	}
	defer (&session{conn: conn}).close()

	outcome := "false"
	if signal.Started == 0 || int64(osprocess.StartTime(signal.PID)) == signal.Started {
		err = conn.QueryRow(ctx, signalSQL, prepared, signal.PID, signal.Terminate, internalRoles).Scan(&outcome)
	}
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return model.Errorf(model.CodeUnavailable, "cannot signal process %d of %s: %w", signal.PID, name, briefError(err))
	}
	return signalError(outcome, name, signal.PID)
}

func signalError(outcome, name string, pid int) error {
	const terminate = "terminate the session instead; its client then gets an error"
	switch outcome {
	case "true":
		return nil
	case "internal":
		return model.Errorf(model.CodeRefused, "process %d belongs to PostgreSQL or pgctl, not to a client", pid)
	case "idle":
		return model.Errorf(model.CodeRefused, "process %d is not running a query", pid).
			WithHint("terminate the session to end its transaction and release its locks")
	case "young":
		return model.Errorf(model.CodeRefused, "the query of process %d began less than a second ago", pid).
			WithHint("the query that you meant has probably ended; check again")
	case "waiting":
		return model.Errorf(model.CodeRefused, "process %d is waiting for standbys to confirm a commit; "+
			"a cancel would report success for a commit that a failover can lose", pid).WithHint(terminate)
	case "writing":
		return model.Errorf(model.CodeRefused, "process %d has changed data and may be about to commit; "+
			"a cancel could report success for a commit that a failover can lose", pid).WithHint(terminate)
	}
	return model.Errorf(model.CodeNotFound, "%s has no session with PID %d", name, pid).WithHint("it may have ended")
}
