package control

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/provision/postgres/config"
)

// terminateTimeout bounds how long the methods that terminate sessions wait to see them gone.
const terminateTimeout = 300 * time.Millisecond

// terminateAll repeats a query that terminates something and counts what is left, and also what does the same
// to what no query shows, until nothing is left.
func (i *Instance) terminateAll(ctx context.Context, countHidden func() int, sql string, args ...any) (left int, err error) {
	bounded, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	poll := func() (bool, error) {
		others := countHidden()
		err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
			return c.QueryRow(ctx, sql, args...).Scan(&left)
		})
		left += others
		return left == 0, err
	}
	if waited := i.wait(bounded, poll); waited != nil && bounded.Err() == nil {
		return left, waited
	}
	if err != nil { // of the last look: nobody knows who is left
		return left, err
	}
	return left, ctx.Err()
}

func noProcesses() int { return 0 }

// TerminateReceiver ends the WAL receiver by pid, since a busy startup process does not look at its
// configuration; true when none is seen any more, for which it waits up to 300 ms. As long as
// primary_conninfo is set, a new one may come. It takes a signal: pg_terminate_backend refuses what is no
// backend.
func (i *Instance) TerminateReceiver(ctx context.Context) (bool, error) {
	receiving := func() int { return i.countAlive(i.Processes.EndReceiver(i.PGData())) }
	left, err := i.terminateAll(ctx, receiving, `select count(*) from `+activitySQL+` where backend_type = 'walreceiver'`)
	return err == nil && left == 0, err
}

// countAlive counts the processes that still run.
func (i *Instance) countAlive(processes map[int]uint64) (n int) {
	for pid, started := range processes {
		if i.Processes.Alive(pid, started) {
			n++
		}
	}
	return n
}

// TerminateSessions ends the sessions, workers and WAL senders of others, never cancelling what they
// wait for, and says how many are left after up to 300 ms. Sessions that are still being authenticated,
// by a pg_hba.conf that may be older, are ended and counted as well. Those that come later are not waited
// for: after AwaitRead they meet the new one, and clients that try again and again must not stretch a closing.
func (i *Instance) TerminateSessions(ctx context.Context) (int, error) {
	arriving := i.Processes.EndArriving(i.PGData())
	alive := func() int { return i.countAlive(arriving) }
	return i.terminateAll(ctx, alive, `select count(pg_terminate_backend(pid)) from `+activitySQL+` where `+clientFilterSQL)
}

// DismissSenders ends others' WAL senders, for which a shutdown would wait, and says how many are left after up to 300 ms.
// Once is not enough: one whose client does not read waits to tell it of the end, until it is told again.
func (i *Instance) DismissSenders(ctx context.Context) (int, error) {
	return i.terminateAll(ctx, noProcesses, `select count(pg_terminate_backend(pid)) from `+activitySQL+` where backend_type = 'walsender' and `+clientFilterSQL)
}

// TerminateSender ends one WAL sender, and says whether it is gone after up to 300 ms.
func (i *Instance) TerminateSender(ctx context.Context, s Sender) (bool, error) {
	left, err := i.terminateAll(ctx, noProcesses, `select count(pg_terminate_backend(pid)) from `+activitySQL+`
		where pid = $1 and extract(epoch from backend_start)::text = $2`, s.PID, s.Started)
	return err == nil && left == 0, err
}

// ReplayUnblock terminates the sessions that keep the startup process from replaying: those that lock what it
// is to lock, and, if it waits for a snapshot to end, those that have one. It says how many it was.
// Settings.ReplayNow goes with it. pg_blocking_pids knows nothing of the startup process.
func (i *Instance) ReplayUnblock(ctx context.Context) (ended int, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `select count(pg_terminate_backend(a.pid)) from pg_stat_activity a, pg_stat_activity s
			where s.backend_type = 'startup' and a.pid <> pg_backend_pid() and a.backend_type <> 'startup'
			and (a.pid in (select h.pid from pg_locks w join pg_locks h on h.granted and h.relation = w.relation and h.database = w.database
					where w.pid = s.pid and not w.granted)
				or a.backend_type = 'client backend' and a.usename is distinct from 'pgctl'
					and s.wait_event in ('RecoveryConflictSnapshot', 'RecoveryConflictTablespace', 'BufferPin')
					and (a.backend_xmin is not null or a.state <> 'idle'))`).Scan(&ended)
	})
	return ended, err
}

// MakeWay ends the newest WAL senders that are neither ours nor members', until so many places are free: members come first. It
// returns how many it ended.
func (i *Instance) MakeWay(ctx context.Context, free int) (ended int, err error) {
	err = i.newSession(ctx, nil, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `with senders as materialized (select pid, usename, backend_start from pg_stat_activity where backend_type = 'walsender')
			select count(pg_terminate_backend(pid, 100)) from (
				select pid from senders where usename is distinct from 'pgctl' and usename is distinct from 'pgctl_replication'
				order by backend_start desc
				limit greatest($1 + (select count(*) from senders) - current_setting('max_wal_senders')::int, 0)) newest`, free).Scan(&ended)
	})
	if ended > 0 {
		i.Log.Warn("WAL senders of others were ended, since members come first", "instance", i.Name, "ended", ended)
	}
	return ended, err
}

// EndPause ends a standby that stopped replaying because its leader has more of config.NotLower: PostgreSQL shuts down when such a
// replay is to go on, and the next start takes the higher values over. Whoever paused it by hand is left alone.
func (i *Instance) EndPause(ctx context.Context) error {
	data, err := i.ControlData(ctx)
	if err != nil {
		return err
	}
	values := make([]int, 0, len(config.NotLower))
	for _, name := range config.NotLower {
		values = append(values, data.Primary[name])
	}
	return i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		_, err := c.Exec(ctx, `select pg_wal_replay_resume() where pg_get_wal_replay_pause_state() = 'paused' and exists (
			select from unnest($1::text[], $2::bigint[]) leader (name, value) join pg_settings s using (name) where s.setting::bigint < value)`,
			config.NotLower, values)
		return err
	})
}
