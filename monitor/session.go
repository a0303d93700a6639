package monitor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/postgres/control"
)

// queryTimeout bounds all SQL of one sample.
const queryTimeout = 5 * time.Second

// A session does the work for one instance that may block: SQL, and access to its data directory.
type session struct {
	locate func() (*control.Handle, error)
	// memberName translates the application_name of a standby.
	memberName func(string) string

	pg         *control.Handle
	conn       *pgx.Conn
	previous   *statistics
	statements statementSampler
}

type queryRequest struct {
	at         time.Time
	find       bool  // only look for the postmaster
	sql        bool  // SQL is allowed; false while backing off
	pids       []int // processes to look up in SQL
	wereIdle   []int // sessions to look up unless their titles still say idle
	untyped    []int // processes whose titles to read if SQL does not describe them
	statistics bool
	statements bool // include top statements in the statistics
	postgres   bool // clients have used database postgres since the last statistics

	preparedWaiter int // see blockerFinder
}

type queryResult struct {
	find, sql   bool // what was attempted
	err         error
	postmaster  int // PID, if found
	ownPID      int
	directories [2]directory
	activity    []row
	types       map[int]string
	statistics  *statistics
	prepared    *preparedTransaction
}

func (s *session) run(ctx context.Context, request queryRequest) queryResult {
	result := queryResult{find: request.find}
	if request.find {
		s.close()
		if pg, err := s.locate(); err == nil { // the agent reports why an instance cannot start
			s.pg = pg
			result.postmaster, _, _, _ = pg.Processes.Find(pg.PGData())
			result.directories = s.directories()
		}
		return result
	}

	request.pids = append(request.pids, slices.DeleteFunc(request.wereIdle, showsIdle)...)
	result.sql = request.sql && (request.statistics || len(request.pids) > 0)
	if result.sql {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		reused := s.conn != nil
		err := s.query(ctx, request, &result)
		if err != nil && reused && s.conn == nil && ctx.Err() == nil { // the session was terminated
			err = s.query(ctx, request, &result)
		}
		result.err = briefError(err)
	}
	if s.conn != nil {
		result.ownPID = int(s.conn.PgConn().PID())
	}

	result.types = make(map[int]string, len(request.untyped))
	for _, pid := range request.untyped {
		result.types[pid] = ""
	}
	for _, r := range result.activity {
		delete(result.types, r.pid)
	}
	for pid := range result.types {
		result.types[pid] = processType(pid, s.pg.Name)
	}
	return result
}

func (s *session) directories() [2]directory {
	files := s.pg.Files()
	return [2]directory{statDirectory(files, s.pg.PGData()), statDirectory(files, filepath.Join(s.pg.PGData(), "pg_wal"))}
}

func (s *session) query(ctx context.Context, request queryRequest, result *queryResult) (err error) {
	if s.conn == nil {
		s.conn, err = connect(ctx, s.pg)
		if err != nil {
			return err
		}
	}
	defer func() {
		// Staying connected to template1, the fallback, would block CREATE DATABASE.
		if s.conn.IsClosed() || s.conn.Config().Database != "postgres" {
			s.close()
		}
	}()

	if len(request.pids) > 0 {
		result.activity, err = queryActivity(ctx, s.conn, request.pids)
		if err != nil {
			return err
		}
	}
	if request.preparedWaiter != 0 {
		result.prepared, err = queryPrepared(ctx, s.conn, request.preparedWaiter)
		if err != nil {
			return err
		}
	}
	if request.statistics {
		result.statistics, err = s.queryStatistics(ctx, request)
	}
	return err
}

func (s *session) close() {
	if s.conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		_ = s.conn.Close(ctx) // may already be broken
	}
	s.conn = nil
	s.previous = nil
	s.statements = statementSampler{}
}

// briefError reduces an error of the driver to what an operator needs.
func briefError(err error) error {
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		return errors.New(strings.ToValidUTF8(pgErr.Message, "\uFFFD"))
	}
	if pgconn.Timeout(err) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("timed out after %s", queryTimeout)
	}
	return err
}

// unknownBlockers stands for blockers that activitySQL had no time to determine.
const unknownBlockers = "?"

// activitySQL describes the processes in $1. Building a row takes most of the time of pg_stat_activity, so it asks for
// single processes. pg_blocking_pids holds all of the lock manager's locks and gets slower with every waiter, so it
// has a time budget; the order of $1 is random, which lets later samples fill the gaps.
const activitySQL = `select a.pid, coalesce(a.backend_type, ''), coalesce(a.state, ''),
	coalesce(a.wait_event_type, ''), coalesce(a.wait_event, ''),
	case when a.wait_event_type is distinct from 'Lock' then ''
		when clock_timestamp() > statement_timestamp() + interval '50 ms' then '` + unknownBlockers + `'
		else array_to_string(array(select distinct b from unnest(pg_blocking_pids(a.pid)) b order by b), ',') end,
	case when a.state <> 'idle' then left(a.query, $2) else '' end,
	coalesce((select datname::text from pg_database where oid = a.datid), ''),
	coalesce(pg_get_userbyid(a.usesysid)::text, ''), coalesce(a.application_name, ''), coalesce(host(a.client_addr), ''),
	a.xact_start, case when a.state = 'active' then a.query_start end, coalesce(a.leader_pid, -1),
	case when a.state = 'active' then coalesce(a.query_id, 0) else 0 end,
	a.backend_start, coalesce(a.ssl, false)
	from unnest($1::int[]) p, pg_stat_get_activity(p) a`

// prepared makes pgx prepare a statement once per connection.
const prepared = pgx.QueryExecModeCacheStatement

func queryActivity(ctx context.Context, conn *pgx.Conn, pids []int) ([]row, error) {
	var (
		r                            row
		transactionStart, queryStart *time.Time
		backendStart                 *time.Time
		all                          []row
	)
	columns := []any{&r.pid}
	for column := colType; column < textColumns; column++ {
		columns = append(columns, &r.texts[column])
	}
	columns = append(columns, &transactionStart, &queryStart, &r.numbers[colLeader], &r.queryID, &backendStart, &r.tls)

	rows, _ := conn.Query(ctx, activitySQL, prepared, pids, maxQuerySize+1) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, columns, func() error {
		r.numbers[colTransactionStart] = startTime(transactionStart)
		r.numbers[colQueryStart] = startTime(queryStart)
		r.backendStart = 0
		if backendStart != nil {
			r.backendStart = backendStart.UnixMilli()
		}

		r.texts[colQuery] = cleanQuery(r.texts[colQuery], maxQuerySize)
		if isInternal(r.texts[colUser]) { // these queries may contain password hashes
			r.texts[colQuery] = ""
		}
		all = append(all, r)
		return nil
	})
	return all, err
}

func startTime(t *time.Time) int64 {
	if t == nil {
		return missing
	}
	return t.UnixMilli() / startUnit
}
