package monitor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/monitor/load"
)

const (
	maxStatements    = 10 // in a sample
	maxStatementSize = 512
	// namedStatements is how many of those that have grown most get a name in the load history.
	namedStatements = 60
	// maxStatementEntries is ten times the default of pg_stat_statements.max. A server that has more is not read.
	maxStatementEntries = 50_000
	// maxStatementTexts limits those that are remembered, and maxStatementTextSize the characters that are read of one.
	maxStatementTexts    = 500
	maxStatementTextSize = 16_000
)

// statementSampler finds the statements whose execution time grows fastest.
type statementSampler struct {
	at     time.Time // since when the totals may have grown
	totals map[statementKey]load.Usage
	texts  map[statementKey]statementText // PostgreSQL reads all texts from the disk to return one
	top    []pgview.Statement
}

type statementKey struct {
	user, database uint32
	query          int64
}

type statementText struct {
	pgview.Statement        // without rates
	name             string // see load.QueryName
}

// A statementGrowth is what a statement has used since the previous reading.
type statementGrowth struct {
	load.Usage
	queryID int64 // 0 for pgview.Other
	name    string
}

// sample reads pg_stat_statements once in each minute of the clock, and updates top. The result is nil if it has not
// tried, and empty if the extension is not installed or fails.
func (s *statementSampler) sample(ctx context.Context, conn *pgx.Conn, now time.Time) []statementGrowth {
	// A session's first result comes sooner, so that a user who opens pgview need not wait a minute.
	if sameMinute(now, s.at) && (s.top != nil || s.totals == nil) {
		return nil
	}

	previous := s.totals
	elapsed := now.Sub(s.at)
	growth := []statementGrowth{}
	s.at = now
	s.totals = nil
	s.top = nil

	var schema string
	err := conn.QueryRow(ctx, `select extnamespace::regnamespace::text from pg_extension
		where extname = 'pg_stat_statements'`, prepared).Scan(&schema)
	if err != nil {
		return growth
	}
	function := schema + ".pg_stat_statements" // regnamespace quotes the name
	s.totals = queryStatementTotals(ctx, conn, function, len(previous))
	if s.totals == nil || previous == nil {
		return growth
	}

	grown := growthOf(previous, s.totals)
	named := grown[:min(len(grown), namedStatements)]
	s.queryTexts(ctx, conn, function, named)

	s.top = []pgview.Statement{}
	others := load.Table{}
	for n, g := range grown {
		text, found := s.texts[g.statementKey]
		if !found || n >= len(named) {
			others.Add(pgview.Other, g.Usage)
			continue
		}
		growth = append(growth, statementGrowth{g.Usage, g.query, text.name})
		if calls := rate(g.Calls, elapsed); calls != nil && len(s.top) < maxStatements {
			text.Calls = *calls
			text.TimeMs = round(float64(g.Micros) / 1000 / elapsed.Seconds())
			s.top = append(s.top, text.Statement)
		}
	}
	for name, u := range others {
		growth = append(growth, statementGrowth{Usage: u, name: name})
	}
	return growth
}

// skip notes that no statement has run until now. The totals remain the base of the next reading.
func (s *statementSampler) skip(now time.Time) {
	s.at = now
	s.top = nil
}

func sameMinute(a, b time.Time) bool { return a.UnixMilli()/load.Minute == b.UnixMilli()/load.Minute }

type grownStatement struct {
	statementKey
	load.Usage
}

// growthOf returns the statements that have run between two readings, beginning with the most time. An entry whose
// counters have fallen was reset or evicted in between, so all that it has is new.
func growthOf(previous, current map[statementKey]load.Usage) (grown []grownStatement) {
	for k, u := range current {
		if p := previous[k]; u.Calls >= p.Calls && u.Micros >= p.Micros && u.Rows >= p.Rows {
			u = load.Usage{Calls: u.Calls - p.Calls, Rows: u.Rows - p.Rows, Micros: u.Micros - p.Micros}
		}
		if u.Calls > 0 {
			grown = append(grown, grownStatement{k, u})
		}
	}
	slices.SortFunc(grown, func(a, b grownStatement) int { return cmp.Compare(b.Micros, a.Micros) })
	return grown
}

// queryStatementTotals returns nil if it fails or there are too many.
func queryStatementTotals(ctx context.Context, conn *pgx.Conn, function string, guess int) map[statementKey]load.Usage {
	rows, _ := conn.Query(ctx, `select userid, dbid, queryid, calls, rows, (total_exec_time * 1000)::bigint
		from `+function+`(false) where toplevel and userid not in (select oid from pg_roles where rolname = any($1))
		limit $2`, prepared, internalRoles, maxStatementEntries+1)

	var k statementKey
	var u load.Usage
	totals := make(map[statementKey]load.Usage, guess)
	_, err := pgx.ForEachRow(rows, []any{&k.user, &k.database, &k.query, &u.Calls, &u.Rows, &u.Micros}, func() error {
		totals[k] = u
		return nil
	})
	if err != nil || len(totals) > maxStatementEntries {
		return nil
	}
	return totals
}

// queryTexts adds the texts of the wanted statements, as far as it can.
func (s *statementSampler) queryTexts(ctx context.Context, conn *pgx.Conn, function string, wanted []grownStatement) {
	if s.texts == nil || len(s.texts) > maxStatementTexts {
		s.texts = map[statementKey]statementText{}
	}

	var users, databases []uint32
	var ids []int64
	for _, g := range wanted {
		if _, known := s.texts[g.statementKey]; !known {
			users = append(users, g.user)
			databases = append(databases, g.database)
			ids = append(ids, g.query)
		}
	}
	if len(ids) == 0 {
		return
	}

	rows, _ := conn.Query(ctx, `select userid, dbid, queryid, pg_get_userbyid(userid)::text, datname::text, left(query, $4)
		from `+function+`(true) join unnest($1::oid[], $2::oid[], $3::bigint[]) w(userid, dbid, queryid)
		using (userid, dbid, queryid) join pg_database d on d.oid = dbid where toplevel and query is not null`,
		prepared, users, databases, ids, maxStatementTextSize)
	var k statementKey
	var t pgview.Statement
	_, _ = pgx.ForEachRow(rows, []any{&k.user, &k.database, &k.query, &t.User, &t.Database, &t.Query}, func() error {
		text := statementText{Statement: t, name: load.QueryName(t.Query, true)}
		text.Query = cleanQuery(t.Query, maxStatementSize)
		s.texts[k] = text
		return nil
	}) // the others have no name this time
}
