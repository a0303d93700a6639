package monitor

import (
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	osprocess "github.com/pgctl/pgctl/system/process"
)

// statistics is the result of statisticsSQL.
type statistics struct {
	pgview.Statistics
	MaxConnections int    `json:"maxConnections"`
	SharedBuffers  int64  `json:"sharedBuffers"` // bytes
	Turnover       int64  `json:"turnover"`
	XIDAge         int64  `json:"xidAge"`
	MultiXactAge   int64  `json:"multiXactAge"`
	Position       *int64 `json:"position"` // end of the WAL that was written or replayed

	// pgctl's own queries run in database postgres, so its transactions are kept apart from those of the others.
	Postgres transactions `json:"postgres"`
	Others   transactions `json:"others"`

	newCommits, newRollbacks int64 // of clients, since the previous statistics

	at     time.Time         // has a monotonic reading, unlike Time
	growth []statementGrowth // nil unless pg_stat_statements was read
}

// transactions has the counters of some databases.
type transactions struct {
	Commits   int64 `json:"commits"`
	Rollbacks int64 `json:"rollbacks"`
	Rows      int64 `json:"rows"`  // inserted, updated or deleted
	Ended     int64 `json:"ended"` // sessions, by a fatal error or by an operator
}

// transactionsSQL is an aggregate over pg_database that returns a transactions.
const transactionsSQL = `json_build_object(
	'commits', sum(pg_stat_get_db_xact_commit(oid)), 'rollbacks', sum(pg_stat_get_db_xact_rollback(oid)),
	'ended', sum(pg_stat_get_db_sessions_fatal(oid) + pg_stat_get_db_sessions_killed(oid)),
	'rows', sum(pg_stat_get_db_tuples_inserted(oid) + pg_stat_get_db_tuples_updated(oid)
		+ pg_stat_get_db_tuples_deleted(oid)))`

// TurnoverSQL is an aggregate over pg_database. It estimates the blocks that have entered shared buffers since the
// statistics were reset: the misses, and a new block for every 64 inserted rows.
const TurnoverSQL = `sum(pg_stat_get_db_blocks_fetched(oid) - pg_stat_get_db_blocks_hit(oid)
	+ pg_stat_get_db_tuples_inserted(oid) / 64)::bigint`

// statisticsSQL avoids the views pg_stat_database and pg_stat_replication, which compute much more than is needed.
const statisticsSQL = `with wal as (select
	case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end lsn)
select json_build_object(
	'version', split_part(current_setting('server_version'), ' ', 1),
	'role', case when pg_is_in_recovery() then 'standby' else 'primary' end,
	'startTime', pg_postmaster_start_time(),
	'maxConnections', current_setting('max_connections')::int,
	'sharedBuffers', pg_size_bytes(current_setting('shared_buffers')),
	'position', lsn - '0/0',
	'replayLagBytes', case when pg_is_in_recovery() and pg_last_wal_receive_lsn() is not null
		then greatest(pg_last_wal_receive_lsn() - lsn, 0) end,
	'postgres', (select ` + transactionsSQL + ` from pg_database where datname = 'postgres'),
	'others', (select ` + transactionsSQL + ` from pg_database where datname <> 'postgres' and datconnlimit <> -2),
	'turnover', d.turnover,
	'xidAge', d.xid_age, 'multiXactAge', d.mxid_age,
	'replication', (select json_agg(json_build_object(
			'name', a.application_name, 'state', w.state, 'syncState', w.sync_state,
			'lagBytes', case when w.replay_lsn is not null then greatest(lsn - w.replay_lsn, 0) end,
			'lagMs', (extract(epoch from w.replay_lag) * 1000)::bigint) order by a.application_name, w.pid)
		from pg_stat_get_wal_senders() w, pg_stat_get_activity(w.pid) a where w.state <> 'startup'),
	'slots', (select json_agg(json_build_object(
			'name', slot_name, 'type', slot_type, 'plugin', plugin, 'active', active, 'walStatus', wal_status,
			'retainedBytes', case when restart_lsn is not null then greatest(lsn - restart_lsn, 0) end) order by slot_name)
		from pg_get_replication_slots()),
	'vacuums', (select json_agg(json_build_object(
			'pid', pid, 'database', datname, 'relationId', relid::bigint, 'phase', phase,
			'blocksTotal', heap_blks_total, 'blocksScanned', heap_blks_scanned) order by pid)
		from pg_stat_progress_vacuum))
from wal, (select
	max(age(datfrozenxid))::bigint xid_age, max(mxid_age(datminmxid))::bigint mxid_age, ` + TurnoverSQL + ` turnover
	from pg_database where datconnlimit <> -2) d`

func (s *session) queryStatistics(ctx context.Context, request queryRequest) (*statistics, error) {
	var text []byte
	if err := s.conn.QueryRow(ctx, statisticsSQL, prepared).Scan(&text); err != nil {
		return nil, err
	}
	current := &statistics{at: request.at}
	if err := json.Unmarshal(text, current); err != nil {
		return nil, err
	}

	current.Time = current.at.UTC().Truncate(time.Millisecond)
	current.StartTime = current.StartTime.UTC()
	for i, standby := range current.Replication {
		current.Replication[i].Name = s.memberName(standby.Name)
	}

	current.XIDsLeft = model.IDsLeft(current.XIDAge)
	current.MultiXactsLeft = model.IDsLeft(current.MultiXactAge)
	if memory := osprocess.Memory(int(s.conn.PgConn().PID())); memory.TotalBytes > 0 {
		current.MemoryLeft = &memory.LeftBytes
	}

	if previous := s.previous; previous != nil {
		elapsed := current.at.Sub(previous.at)
		commits, rollbacks := current.clientTransactions(previous, request.postgres)
		current.Commits = rate(commits, elapsed)
		current.Rollbacks = rate(rollbacks, elapsed)
		current.newCommits = max(commits, 0)
		current.newRollbacks = max(rollbacks, 0)
		if ended := current.Others.Ended - previous.Others.Ended; ended >= 0 && elapsed > 0 {
			current.EndedSessions = new(math.Round(1000*float64(ended)/elapsed.Seconds()) / 1000) // few in a minute matter
		}
		if current.Position != nil && previous.Position != nil {
			if wal := rate(*current.Position-*previous.Position, elapsed); wal != nil {
				current.WAL = new(int64(*wal))
			}
		}
	}
	s.previous = current

	if request.statements {
		current.growth = s.statements.sample(ctx, s.conn, current.at)
	} else {
		s.statements.skip(current.at)
	}
	current.Statements = s.statements.top
	return current, nil
}

// clientTransactions returns the growth since previous, which is negative after a reset. Database postgres counts only
// if a client was seen to use it, or its rows have changed.
func (s *statistics) clientTransactions(previous *statistics, postgresUsed bool) (commits, rollbacks int64) {
	commits = s.Others.Commits - previous.Others.Commits
	rollbacks = s.Others.Rollbacks - previous.Others.Rollbacks
	if postgresUsed || s.Postgres.Rows != previous.Postgres.Rows {
		commits += s.Postgres.Commits - previous.Postgres.Commits
		rollbacks += s.Postgres.Rollbacks - previous.Postgres.Rollbacks
	}
	return commits, rollbacks
}

// rate returns growth per second, or nil if the counter was reset.
func rate(growth int64, elapsed time.Duration) *float64 {
	if growth < 0 || elapsed <= 0 {
		return nil
	}
	return new(round(float64(growth) / elapsed.Seconds()))
}

// round keeps one decimal, which is all that is displayed and compresses well.
func round(v float64) float64 { return math.Round(v*10) / 10 }
