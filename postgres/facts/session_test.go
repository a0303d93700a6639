package facts

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/model"
)

// session is a client's connection.
type session struct {
	*instance
	conn *pgconn.PgConn

	mu      sync.Mutex
	notices []string
}

// dial opens a session, appending options to the connection string.
func (s *instance) dial(options string) (*session, error) {
	c := &session{instance: s}
	config, err := pgconn.ParseConfig(fmt.Sprintf("host=%s port=5432 user=postgres dbname=postgres sslmode=disable "+
		"connect_timeout=30 %s", s.socket(), options))
	if err != nil {
		return nil, err
	}
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.notices = append(c.notices, n.Message)
	}
	c.conn, err = pgconn.ConnectConfig(s.Context(), config)
	if err != nil {
		return nil, err
	}
	s.Cleanup(func() { _ = c.conn.Conn().Close() })
	return c, nil
}

// connect is like dial but fails the test on error.
func (s *instance) connect(options string) *session {
	s.Helper()
	c, err := s.dial(options)
	s.must(err)
	return c
}

// noticeText returns the notices and warnings received so far.
func (c *session) noticeText() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.notices, "\n")
}

// exec runs SQL by the simple protocol. It returns the first column of the first row, and the last
// statement's command tag.
func (c *session) exec(ctx context.Context, sql string) (answer, tag string, err error) {
	found, err := c.conn.Exec(ctx, sql).ReadAll()
	for _, r := range found {
		tag = r.CommandTag.String()
		if len(r.Rows) > 0 && len(r.Rows[0]) > 0 {
			answer = string(r.Rows[0][0])
		}
	}
	return answer, tag, err
}

// sql runs a statement that must succeed.
func (c *session) sql(sql string) string {
	c.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	answer, _, err := c.exec(ctx, sql)
	if err != nil {
		c.Fatalf("%s at %s: %v", sql, c.name, err)
	}
	return answer
}

// call is a statement running in the background.
type call struct {
	*session
	sqlText string
	done    chan struct{}
	tag     string
	err     error
}

// execAsync runs a statement in the background.
func (c *session) execAsync(sql string) *call {
	return c.async(sql, func() (string, error) {
		_, tag, err := c.exec(context.Background(), sql)
		return tag, err
	})
}

// execExtendedAsync is like execAsync but uses the extended protocol, as drivers do.
func (c *session) execExtendedAsync(sql string) *call {
	return c.async(sql, func() (string, error) {
		r := c.conn.ExecParams(context.Background(), sql, nil, nil, nil, nil).Read()
		return r.CommandTag.String(), r.Err
	})
}

func (c *session) async(sql string, work func() (string, error)) *call {
	w := &call{session: c, sqlText: sql, done: make(chan struct{})}
	go func() {
		w.tag, w.err = work()
		close(w.done)
	}()
	return w
}

// finished reports whether the statement has returned.
func (w *call) finished() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// mustBlock asserts that the statement waits for standbys for at least quietPeriod.
func (w *call) mustBlock() {
	w.Helper()
	w.awaitEvent("SyncRep")
	w.consistently(w.sqlText+" waits for standbys", func() bool { return !w.finished() })
}

// awaitEvent waits until pg_stat_activity shows the wait event for the statement.
func (w *call) awaitEvent(event string) {
	w.Helper()
	eventually.True(w.T, w.sqlText+" waits on "+event, func() bool {
		if w.finished() {
			w.Fatalf("%s did not wait: %q, %v", w.sqlText, w.tag, w.err)
		}
		sql := fmt.Sprint("select wait_event from pg_stat_activity where pid = ", w.conn.PID())
		return w.instance.query(sql) == event
	})
}

// result waits for the statement to return.
func (w *call) result() (tag string, err error) {
	w.Helper()
	select {
	case <-w.done:
	case <-time.After(waitTimeout):
		w.Fatalf("%s at %s never returned", w.sqlText, w.name)
	}
	return w.tag, w.err
}

// mustSucceed waits for the statement to succeed and returns its command tag.
func (w *call) mustSucceed() string {
	w.Helper()
	tag, err := w.result()
	if err != nil {
		w.Fatalf("%s at %s: %v", w.sqlText, w.name, err)
	}
	return tag
}

// commit inserts x in a new session in the background.
func (s *instance) commit(x int) *call {
	s.Helper()
	return s.connect("").execAsync(fmt.Sprintf("insert into t values (%d)", x))
}

// tryQuery runs a query with synchronous_commit=local, reconnecting if necessary.
func (s *instance) tryQuery(query string) (string, error) {
	if s.admin == nil || s.admin.conn.IsClosed() {
		own, err := s.dial("options='-c synchronous_commit=local'")
		if err != nil {
			return "", err
		}
		s.admin = own
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	answer, _, err := s.admin.exec(ctx, query)
	return answer, err
}

// query returns the first column of the first row, or "" for NULL. It fails the test on error.
func (s *instance) query(query string) string {
	s.Helper()
	answer, err := s.tryQuery(query)
	if err != nil && s.admin != nil && s.admin.conn.IsClosed() { // another process crashed
		answer, err = s.tryQuery(query)
	}
	if err != nil {
		s.Fatalf("%s at %s: %v", query, s.name, err)
	}
	return answer
}

// queryFresh is like query but uses a new session.
func (s *instance) queryFresh(query string) string {
	s.Helper()
	c := s.connect("options='-c synchronous_commit=local'")
	defer c.conn.Close(context.Background())
	return c.sql(query)
}

// awaitResult polls a query until it returns want.
func (s *instance) awaitResult(query, want string) {
	s.Helper()
	eventually.True(s.T, fmt.Sprintf("%s at %s gives %q", query, s.name, want), func() bool {
		got, err := s.tryQuery(query)
		return err == nil && got == want
	})
}

// insert writes rows without waiting for standbys and returns the flush position.
func (s *instance) insert(from, to int) model.LSN {
	s.Helper()
	s.query(fmt.Sprintf("insert into t select generate_series(%d, %d)", from, to))
	return s.flushLSN()
}

// countRows returns the number of rows with value x.
func (s *instance) countRows(x int) string {
	s.Helper()
	return s.query(fmt.Sprint("select count(*) from t where x = ", x))
}

// position returns the result of a query as an LSN, or 0 for NULL.
func (s *instance) position(query string) model.LSN {
	s.Helper()
	answer := s.query(query)
	if answer == "" {
		return 0
	}
	lsn, err := model.ParseLSN(answer)
	s.must(err)
	return lsn
}

// flushLSN returns a primary's flush position.
func (s *instance) flushLSN() model.LSN {
	s.Helper()
	return s.position("select pg_current_wal_flush_lsn()")
}

// replayed returns a standby's replay position.
func (s *instance) replayed() model.LSN {
	s.Helper()
	return s.position("select pg_last_wal_replay_lsn()")
}

// received returns a standby's receive position.
func (s *instance) received() model.LSN {
	s.Helper()
	return s.position("select pg_last_wal_receive_lsn()")
}

// awaitReplay waits until a standby has replayed up to lsn.
func (s *instance) awaitReplay(lsn model.LSN) {
	s.Helper()
	eventually.True(s.T, fmt.Sprintf("%s replays %s", s.name, lsn), func() bool { return s.replayed() >= lsn })
}

// awaitStreaming waits until b is streaming from s.
func (s *instance) awaitStreaming(b *instance) {
	s.Helper()
	s.awaitResult("select state from pg_stat_replication where application_name = '"+b.name+"'", "streaming")
}

// follow points a standby at an upstream, under its own name.
func (s *instance) follow(upstream *instance) {
	s.Helper()
	s.set("primary_conninfo", upstream.conninfo(s.name))
}

// detach clears primary_conninfo and waits for the WAL receiver to exit.
func (s *instance) detach() {
	s.Helper()
	s.set("primary_conninfo", "''")
	eventually.True(s.T, "the receiver of "+s.name+" is gone", func() bool { return s.find("walreceiver") == 0 })
}

// sqlState returns the SQLSTATE of a PostgreSQL error, or "" for other errors.
func sqlState(err error) string {
	var refused *pgconn.PgError
	if errors.As(err, &refused) {
		return refused.Code
	}
	return ""
}

// detail returns the DETAIL field of a PostgreSQL error.
func detail(err error) string {
	var refused *pgconn.PgError
	if errors.As(err, &refused) {
		return refused.Detail
	}
	return ""
}
