package control

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// terminateTimeout bounds the wait for terminated processes to exit.
const terminateTimeout = 300 * time.Millisecond

// terminateAll repeats sql, which terminates and counts processes, until none remain or terminateTimeout
// expires. countHidden counts the processes that SQL cannot reach.
func (i *Instance) terminateAll(
	ctx context.Context, countHidden func() int, sql string, args ...any,
) (left int, err error) {
	bounded, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()

	poll := func() (bool, error) {
		others := countHidden()
		if others > 0 && left > 0 { // no answer could end the wait
			return false, nil
		}
		err = i.queryValue(ctx, &left, sql, args...)
		left += others
		return left == 0, err
	}
	if waited := i.wait(bounded, poll); waited != nil && bounded.Err() == nil {
		return left, waited
	}
	if err != nil { // the last poll failed, so left is unreliable
		return left, err
	}
	return left, ctx.Err()
}

func noProcesses() int { return 0 }

// TerminateReceiver terminates the WAL receiver and reports whether it exited within 300 ms. A new one may
// start while primary_conninfo is set.
//
// It sends a signal, because a blocked startup process ignores reloads (fact P10) and pg_terminate_backend
// accepts only backends.
func (i *Instance) TerminateReceiver(ctx context.Context) (bool, error) {
	left, err := i.terminateAll(ctx, i.signalReceiver,
		`select count(*) from `+activitySQL+` where backend_type = 'walreceiver'`)
	return err == nil && left == 0, err
}

// TryDrain does the work of AwaitConfigLoaded and TerminateReceiver with a single query, after a Reload that has
// removed the upstream. It reports whether both have succeeded within 300 ms, and no WAL is left to replay.
func (i *Instance) TryDrain(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()

	checksum, err := i.installedChecksum()
	if err != nil || !i.awaitReload(ctx, checksum) {
		return false
	}

	if i.wait(ctx, func() (bool, error) { return i.signalReceiver() == 0, nil }) != nil {
		return false
	}

	seen, err := i.Observe(ctx)
	disconnected := seen.ConfigChecksum == checksum && seen.Upstream == "" && !seen.receiving
	replayedStream := seen.Streamed && seen.Replay >= seen.End.LSN
	return err == nil && disconnected && (seen.AtEnd || replayedStream)
}

// signalReceiver tells WAL receivers to exit, and returns how many have yet to.
func (i *Instance) signalReceiver() int {
	return i.countAlive(i.Processes.TerminateReceiver(i.PGData()))
}

func (i *Instance) countAlive(processes map[int]uint64) (n int) {
	for pid, started := range processes {
		if i.Processes.Alive(pid, started) {
			n++
		}
	}
	return n
}

// TerminateSessions terminates client sessions, workers and WAL senders, and returns how many remain after at
// most 300 ms. It never cancels them, since a canceled commit reports success (fact P9). Remaining sessions are no
// error, and after an error the count is unreliable.
//
// Connections still authenticating, possibly against an old pg_hba.conf, are included. Later ones are not:
// after AwaitConfigLoaded the new file applies to them, and reconnecting clients must not delay closing.
func (i *Instance) TerminateSessions(ctx context.Context) (int, error) {
	arriving := i.Processes.TerminateConnecting(i.PGData())
	alive := func() int { return i.countAlive(arriving) }
	return i.terminateAll(ctx, alive,
		`select count(pg_terminate_backend(pid)) from `+activitySQL+` where `+ClientFilterSQL)
}

// TerminateClientSenders terminates the WAL senders of non-members, which would delay a shutdown, and returns
// how many remain after at most 300 ms. It signals repeatedly: a sender whose client does not read blocks
// again while sending the termination error.
func (i *Instance) TerminateClientSenders(ctx context.Context) (int, error) {
	return i.terminateAll(ctx, noProcesses, `select count(pg_terminate_backend(pid)) from `+activitySQL+`
		where backend_type = 'walsender' and `+ClientFilterSQL)
}

// TerminateSender terminates a WAL sender and reports whether it exited within 300 ms.
func (i *Instance) TerminateSender(ctx context.Context, s Sender) (bool, error) {
	left, err := i.terminateAll(ctx, noProcesses, `select count(pg_terminate_backend(pid)) from `+activitySQL+`
		where pid = $1 and extract(epoch from backend_start)::text = $2`, s.PID, s.Started)
	return err == nil && left == 0, err
}

// AdviceApplication is the application_name of the sessions that read the catalog for advice. Like those of a dump,
// they are terminated when they hold up WAL replay.
const AdviceApplication = "pgctl-advice"

// UnblockReplay terminates the sessions whose locks, snapshots or buffer pins may be blocking WAL replay, and
// returns their number. Use it together with config.Settings.ReplayNow. It reads pg_locks because
// pg_blocking_pids does not cover the startup process.
func (i *Instance) UnblockReplay(ctx context.Context) (ended int, err error) {
	err = i.queryValue(ctx, &ended, `select count(pg_terminate_backend(a.pid)) from pg_stat_activity a, pg_stat_activity s
			where s.backend_type = 'startup' and a.pid <> pg_backend_pid() and a.backend_type <> 'startup'
			and (a.pid in (select h.pid from pg_locks w
					join pg_locks h on h.granted and h.relation = w.relation and h.database = w.database
					where w.pid = s.pid and not w.granted)
				or a.backend_type = 'client backend'
					and (coalesce(a.usename, '') not in `+agentRolesSQL+`
						or a.application_name in ('`+dumpApplication+`', '`+AdviceApplication+`'))
					and s.wait_event in ('RecoveryConflictSnapshot', 'RecoveryConflictTablespace', 'BufferPin')
					and (a.backend_xmin is not null or a.state <> 'idle'))`)
	return ended, err
}

// EnsureSenderCapacity terminates the newest client WAL senders until free of max_wal_senders are available
// to the agent and members. It returns the number terminated.
func (i *Instance) EnsureSenderCapacity(ctx context.Context, free int) (ended int, err error) {
	err = i.newSession(ctx, nil, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `with senders as materialized (
				select pid, usename, backend_start from pg_stat_activity where backend_type = 'walsender')
			select count(pg_terminate_backend(pid, 100)) from (
				select pid from senders
				where coalesce(usename, '') not in `+ownRolesSQL+`
				order by backend_start desc
				limit greatest($1 + (select count(*) from senders) - current_setting('max_wal_senders')::int, 0)
			) newest`, free).Scan(&ended)
	})
	if session.IsTooManyConnections(err) { // no session of either kind is left; the next call has one
		own := []string{config.AgentRole, config.RescueRole, config.ReplicationRole}
		signaled := i.Processes.TerminateOneSender(i.PGData(), own)
		ended = len(signaled)

		bounded, cancel := context.WithTimeout(ctx, terminateTimeout)
		defer cancel()
		err = i.wait(bounded, func() (bool, error) { return i.countAlive(signaled) == 0, nil })
	}
	if ended > 0 {
		i.Log.Warn("terminated client WAL senders to free capacity for members", "instance", i.Name, "count", ended)
	}
	return ended, err
}

// ResumeReplay ends a pause of WAL replay and reports whether there was one.
func (i *Instance) ResumeReplay(ctx context.Context) (resumed bool, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		tag, err := c.Exec(ctx, `select pg_wal_replay_resume()
			where case when pg_is_in_recovery() then pg_is_wal_replay_paused() end`)
		resumed = tag.RowsAffected() > 0
		return err
	})
	return resumed, err
}

// StopIfPausedByLimits stops a standby that paused replay because the primary has higher
// config.HotStandbyLimits. Resuming such a pause makes PostgreSQL shut down, and the next start uses the
// higher values. A manual pause is left alone.
func (i *Instance) StopIfPausedByLimits(ctx context.Context) error {
	data, err := i.ControlData(ctx)
	if err != nil {
		return err
	}

	values := make([]int, 0, len(config.HotStandbyLimits))
	for _, name := range config.HotStandbyLimits {
		values = append(values, data.PrimaryLimits[name])
	}
	return i.exec(ctx, `select pg_wal_replay_resume() where pg_get_wal_replay_pause_state() = 'paused'
			and exists (select from unnest($1::text[], $2::bigint[]) required (name, value)
				join pg_settings s using (name) where s.setting::bigint < value)`,
		config.HotStandbyLimits, values)
}
