// Package writer generates a steady write load across failovers. It records which instance acknowledged each
// row and when, to detect lost commits and split brain. The demo and the fault scenarios use it.
package writer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Config configures a Writer.
type Config struct {
	// DSN lists all instances with target_session_attrs=primary, so that the driver finds the primary.
	DSN         string
	Table       string        // as it is written in SQL; default pgctl_writer
	Connections int           // concurrent connections; default 1
	Interval    time.Duration // delay between rows on each connection

	Dial           pgconn.DialFunc   // optional custom dialer
	Lookup         pgconn.LookupFunc // optional custom resolver
	ConnectTimeout time.Duration     // per host in DSN; default 2s
	WriteTimeout   time.Duration     // per row, after which the outcome is unknown; default 5s
	RetryDelay     time.Duration     // after a failure to connect; default 50ms
	Paused         func() bool       // optional; while true, connections stay open but idle
	// Journal, if set, receives one line per acknowledgement: time received, time sent (both CLOCK_MONOTONIC
	// nanoseconds), row ID, instance address and timeline.
	Journal io.Writer
	// Pooled tells instances apart by cluster_name instead of by address, since several poolers lead to one primary.
	Pooled bool
	// Excused, if set, names the rows that do not count as missing, because a test has destroyed every copy of them.
	Excused func(id int64) bool
	// Reverts, if set, counts the times that all hosts went back in time. They may then use a timeline again, so the
	// search for split brain begins anew.
	Reverts func() int64
}

const (
	defaultTable   = "pgctl_writer"
	connectTimeout = 2 * time.Second
	writeTimeout   = 5 * time.Second
	retryInterval  = 50 * time.Millisecond // faster retries would take CPU from the failover being measured
	// timelineSQL yields the current timeline as eight hexadecimal digits.
	timelineSQL = "substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8)"
)

// Report summarizes the writes so far.
type Report struct {
	Acknowledged int
	Unknown      int           // commits that failed or raised a warning; the rows may or may not exist
	Warned       int           // the part of Unknown that raised a warning
	LongestGap   time.Duration // longest time without an acknowledgement, after the first
	GapBegan     time.Time     // start of LongestGap; zero if there is none
	SinceLast    time.Duration // time since the last acknowledgement
	// SplitBrain describes instances that acknowledged writes concurrently. Any entry is a safety violation.
	SplitBrain []string
}

// Writer inserts rows until it is stopped. Its methods are safe for concurrent use.
type Writer struct {
	config     Config
	stop       context.CancelFunc
	tasks      sync.WaitGroup
	nextID     atomic.Int64
	connecting chan struct{} // semaphore: as in a pool, one connection at a time searches for the primary

	mu           sync.Mutex
	acknowledged []int64
	unknown      int
	warned       int
	last         time.Time // time of the last acknowledgement, or zero
	longest      time.Duration
	gapBegan     time.Time
	timelines    map[string]*timelineAcks // by timeline
	reverts      int64                    // Config.Reverts as of timelines
	failure      error                    // most recent connection or write error
	journalErr   error
}

// Start creates the table, retrying until ctx is done, and starts writing. If ctx ends first, it returns the error of
// the last attempt.
func Start(ctx context.Context, config Config) (*Writer, error) {
	if config.Table == "" {
		config.Table = defaultTable
	}
	if config.ConnectTimeout == 0 {
		config.ConnectTimeout = connectTimeout
	}
	if config.WriteTimeout == 0 {
		config.WriteTimeout = writeTimeout
	}

	w := &Writer{config: config, timelines: map[string]*timelineAcks{}, connecting: make(chan struct{}, 1)}
	if err := w.prepare(ctx); err != nil {
		return nil, err
	}

	// ctx limits only the setup; writing continues until Stop.
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	w.stop = cancel
	for range max(config.Connections, 1) {
		w.tasks.Go(func() { w.run(running) })
	}
	return w, nil
}

func (w *Writer) prepare(ctx context.Context) error {
	for {
		err := w.withConn(ctx, func(conn *pgx.Conn) error {
			_, err := conn.Exec(ctx,
				"CREATE TABLE IF NOT EXISTS "+w.config.Table+" (id bigint PRIMARY KEY, at timestamptz DEFAULT now())")
			if err != nil {
				return err
			}
			var first int64
			if err := conn.QueryRow(ctx, "SELECT coalesce(max(id), 0) FROM "+w.config.Table).Scan(&first); err != nil {
				return err
			}
			w.nextID.Store(first)
			return nil
		})
		if err == nil {
			return nil
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("create the writer's table: %w", err)
		case <-time.After(retryInterval):
		}
	}
}

// connect opens a connection that sets *warned on a WARNING. PostgreSQL raises one when a commit's wait for
// synchronous replication is canceled.
func (w *Writer) connect(ctx context.Context, warned *bool) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig(w.config.DSN)
	if err != nil {
		return nil, err
	}

	config.ConnectTimeout = w.config.ConnectTimeout
	if w.config.Dial != nil {
		config.DialFunc = w.config.Dial
	}
	if w.config.Lookup != nil {
		config.LookupFunc = w.config.Lookup
	}
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		nearWraparound := n.Routine == "GetNewTransactionId" // says nothing about the commit
		if n.SeverityUnlocalized == "WARNING" && !nearWraparound {
			*warned = true
		}
	}
	return pgx.ConnectConfig(ctx, config)
}

func (w *Writer) withConn(ctx context.Context, do func(*pgx.Conn) error) error {
	conn, err := w.connect(ctx, new(bool))
	if err != nil {
		return err
	}
	return errors.Join(do(conn), conn.Close(context.WithoutCancel(ctx)))
}

// run writes rows until ctx is done, reconnecting after errors.
func (w *Writer) run(ctx context.Context) {
	for ctx.Err() == nil {
		warned := false
		conn, err := w.reconnect(ctx, &warned)
		if err == nil {
			err = w.write(ctx, conn, &warned)
			closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			_ = conn.Close(closing) // already broken, or shutting down
			cancel()
		}
		if ctx.Err() == nil {
			w.mu.Lock()
			w.failure = err
			w.mu.Unlock()
		}
	}
}

// reconnect opens a connection, one at a time.
func (w *Writer) reconnect(ctx context.Context, warned *bool) (*pgx.Conn, error) {
	select {
	case w.connecting <- struct{}{}:
		defer func() { <-w.connecting }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	conn, err := w.connect(ctx, warned)
	if err != nil {
		pause(ctx, cmp.Or(w.config.RetryDelay, retryInterval))
	}
	return conn, err
}

func (w *Writer) write(ctx context.Context, conn *pgx.Conn, warned *bool) error {
	for ctx.Err() == nil {
		if w.config.Paused != nil && w.config.Paused() {
			w.mu.Lock()
			w.last = time.Time{} // a pause does not count as a gap
			w.mu.Unlock()
			pause(ctx, retryInterval)
			continue
		}

		// Never reuse an ID: a failed insert may have committed.
		id := w.nextID.Add(1)
		*warned = false
		// Ignore cancellation so that Stop does not cause unknown outcomes.
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.config.WriteTimeout)
		a := ack{id: id, sent: monotonic(), instance: conn.PgConn().Conn().RemoteAddr().String()}
		insert := "INSERT INTO " + w.config.Table + " (id) VALUES ($1) " +
			"RETURNING current_setting('cluster_name'), " + timelineSQL
		var name string
		err := conn.QueryRow(limited, insert, id).Scan(&name, &a.timeline)
		cancel()

		if w.config.Pooled {
			a.instance = name
		}
		w.recordOutcome(a, err == nil && !*warned)
		if err == nil && *warned {
			w.mu.Lock()
			w.warned++
			w.mu.Unlock()
		}
		if err != nil {
			return err
		}
		pause(ctx, w.config.Interval)
	}
	return nil
}

func (w *Writer) recordOutcome(a ack, acknowledged bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !acknowledged {
		w.unknown++
		return
	}

	now := time.Now()
	if !w.last.IsZero() && now.Sub(w.last) > w.longest {
		w.longest = now.Sub(w.last)
		w.gapBegan = w.last
	}
	w.last = now
	w.acknowledged = append(w.acknowledged, a.id)
	a.received = monotonic()
	w.recordAck(a)
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// Report returns the current statistics. An ongoing gap counts toward LongestGap.
func (w *Writer) Report() Report {
	w.mu.Lock()
	defer w.mu.Unlock()

	r := Report{
		Acknowledged: len(w.acknowledged), Unknown: w.unknown, Warned: w.warned,
		LongestGap: w.longest, GapBegan: w.gapBegan,
	}
	if !w.last.IsZero() {
		r.SinceLast = time.Since(w.last)
		if r.SinceLast > r.LongestGap {
			r.LongestGap = r.SinceLast
			r.GapBegan = w.last
		}
	}
	r.SplitBrain = w.overlaps()
	return r
}

// Acknowledged returns the IDs of the rows that have been acknowledged so far, in ascending order.
func (w *Writer) Acknowledged() []int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Sorted(slices.Values(w.acknowledged))
}

// Failure returns the most recent connection or write error joined with any journal error, or nil.
func (w *Writer) Failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return errors.Join(w.failure, w.journalErr)
}

// Stop stops writing, waits for inserts in flight and returns the final report.
func (w *Writer) Stop() Report {
	w.stop()
	w.tasks.Wait()
	r := w.Report()
	w.mu.Lock()
	defer w.mu.Unlock()
	r.LongestGap = w.longest
	r.GapBegan = w.gapBegan
	return r
}

// Missing returns the IDs of acknowledged rows that the primary does not have, that is, lost commits. It makes one
// attempt, and fails if no primary accepts the connection or the table cannot be read.
func (w *Writer) Missing(ctx context.Context) ([]int64, error) { return w.MissingAt(ctx, w.config.DSN) }

// MissingAt is like Missing but checks the instance at dsn, such as one restored from an archive. It fails if that
// cannot be reached within 10 s or lacks the table.
func (w *Writer) MissingAt(ctx context.Context, dsn string) ([]int64, error) {
	other := Writer{config: w.config}
	other.config.DSN = dsn
	other.config.ConnectTimeout = 10 * time.Second // latency does not matter here

	expected := w.Acknowledged() // a running writer adds rows that the query cannot see
	present := map[int64]bool{}
	err := other.withConn(ctx, func(conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, "SELECT id FROM "+w.config.Table)
		if err != nil {
			return err
		}
		ids, err := pgx.CollectRows(rows, pgx.RowTo[int64])
		for _, id := range ids {
			present[id] = true
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	var missing []int64
	for _, id := range expected {
		if !present[id] && (w.config.Excused == nil || !w.config.Excused(id)) {
			missing = append(missing, id)
		}
	}
	return missing, nil
}
