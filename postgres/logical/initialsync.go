package logical

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// InitialSyncOptions configures [Link.InitialSync].
type InitialSyncOptions struct {
	Installed      []model.PostgresVersion // must include the newer of the two major versions
	Jobs           int                     // tables that are copied, or indexes that are built, at once
	Dir            string                  // for the dump of a schema
	DataOnly       bool                    // keep the roles and the schema of To, and replace its rows
	SkipExtensions []string
}

// Progress describes a copy. Done is in bytes of text, and Total is an estimate from the sizes of the tables.
type Progress struct {
	Step        string
	Done, Total int64
}

// watchInterval is the time between two checks of the schemas during a copy.
const watchInterval = 5 * time.Second

// copier is the state of [Link.InitialSync].
type copier struct {
	Link
	InitialSyncOptions
	servers pair
	notes   []string
	done    atomic.Int64

	mu       sync.Mutex
	progress Progress
	report   func(Progress)
}

// InitialSync creates the publications and slots, which must not exist, and replaces all databases of To by the state
// of From at the beginning of the slots. It returns what differs. It holds whole rows in memory, so it belongs in a
// child job.
//
// It fails if a schema changes meanwhile. A failure leaves To partly replaced, and publications and slots on From,
// which [Release] must drop before another attempt.
func (l Link) InitialSync(
	ctx context.Context, o InitialSyncOptions, report func(Progress),
) (b Baseline, notes []string, err error) {
	c := &copier{Link: l, InitialSyncOptions: o, report: report}
	c.servers, err = l.connect(ctx)
	if err != nil {
		return b, nil, err
	}
	defer c.servers.close()

	b.FromTimeline, b.ToTimeline, err = c.servers.timelines(ctx)
	if err != nil {
		return b, nil, err
	}

	if !o.DataOnly {
		c.step("copying the roles", 0)
		notes, err = l.createDatabases(ctx, c.servers)
		if err != nil {
			return b, nil, err
		}
		rejected, err := l.copyGlobals(ctx, c.servers)
		notes = append(notes, rejected...)
		if err != nil {
			return b, nil, err
		}
	}

	c.step("creating the publications", 0)
	tables := map[string][]table{}
	b.Schemas = map[string]string{}
	for _, database := range l.Databases {
		err = c.servers.from.in(ctx, database, func(from *client) (err error) {
			tables[database], b.Schemas[database], err = l.publish(ctx, from)
			return err
		})
		if err != nil {
			return b, nil, err
		}
	}

	err = c.copyDatabases(ctx, tables, b)
	return b, append(notes, c.notes...), err
}

func (c *copier) step(step string, total int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done.Store(0)
	c.progress = Progress{Step: step, Total: total}
	c.report(c.progress)
}

func (c *copier) copyDatabases(ctx context.Context, tables map[string][]table, b Baseline) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() { cancel(c.watch(ctx, b)) })

	for _, database := range c.Databases {
		if err := c.copyDatabase(ctx, database, tables[database], b.Schemas[database]); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return c.servers.to.exec(ctx, markSQL) // the rest was committed asynchronously
}

// watch reports the progress, and returns once a schema has changed. A table may have lost its replica identity, and
// its updates then fail for as long as it is published.
func (c *copier) watch(ctx context.Context, b Baseline) error {
	for elapsed := time.Second; clock.Sleep(ctx, time.Second) == nil; elapsed += time.Second {
		c.mu.Lock()
		c.progress.Done = c.done.Load()
		c.report(c.progress)
		c.mu.Unlock()

		if elapsed%watchInterval != 0 {
			continue
		}
		if reason, _ := c.verifySchemas(ctx, c.servers.from, b.Schemas); reason != "" { // the copy has its own errors
			return errors.New(reason)
		}
	}
	return nil
}

func (c *copier) copyDatabase(ctx context.Context, database string, tables []table, fingerprint string) error {
	p, err := c.servers.open(ctx, database, migration().InWALSender())
	if err != nil {
		return err
	}
	defer p.close()

	c.step("waiting for older transactions, to create the slot of database "+database, 0)
	options := "EXPORT_SNAPSHOT"
	if p.from.major() >= config.FailoverSlotsMajor {
		options = "(SNAPSHOT 'export', FAILOVER)"
	}
	var snapshot string // valid until the next statement of p.from
	err = p.from.QueryRow(ctx, "CREATE_REPLICATION_SLOT "+c.slot(database)+" LOGICAL pgoutput "+options).
		Scan(nil, nil, &snapshot, nil)
	if err != nil {
		return p.from.wrap(err)
	}

	schema := schemaCopy{c.InitialSyncOptions, p}
	if !c.DataOnly {
		c.step("copying the schema of database "+database, 0)
		notes, err := schema.beforeData(ctx, snapshot)
		c.notes = append(c.notes, notes...)
		if err != nil {
			return err
		}
	}

	if err := c.copyTables(ctx, database, tables, snapshot, fingerprint); err != nil {
		return err
	}

	p.from.close() // the snapshot holds back VACUUM
	if !c.DataOnly {
		c.step("building the indexes of database "+database, 0)
		if err := schema.afterData(ctx); err != nil {
			return err
		}
	}

	c.step("analyzing database "+database, 0)
	if err := p.to.exec(ctx, "set synchronous_commit = off"); err != nil {
		return p.to.wrap(err)
	}
	return p.to.wrap(p.to.exec(ctx, "analyze"))
}

// copyTables leaves those of extensions to the cutover, so that a copy has no jobs of pg_cron before then.
func (c *copier) copyTables(ctx context.Context, database string, tables []table, snapshot, fingerprint string) error {
	var total int64
	queue := make(chan table, len(tables))
	for _, t := range tables {
		if !t.Extension {
			total += t.Bytes
			queue <- t
		}
	}
	close(queue)

	c.step("copying the tables of database "+database, total)
	group, ctx := errgroup.WithContext(ctx)
	for range min(c.Jobs, len(queue)) {
		group.Go(func() error { return c.copyQueued(ctx, database, queue, snapshot, fingerprint) })
	}
	return group.Wait()
}

// copyQueued copies tables in sessions of its own until queue is empty.
func (c *copier) copyQueued(ctx context.Context, database string, queue <-chan table, snapshot, schema string) error {
	p, err := c.servers.open(ctx, database, migration().ForRows(1<<30))
	if err != nil {
		return err
	}
	defer p.close()

	begin := "begin isolation level repeatable read read only; set transaction snapshot " + session.Literal(snapshot)
	if err := p.from.exec(ctx, begin); err != nil {
		return err
	}
	if err := asError(p.from.verifySchema(ctx, c.Name, schema)); err != nil {
		return err
	}

	// A transaction for each table keeps the locks few and short.
	for t := range queue {
		if err := p.copyTable(ctx, t, &c.done); err != nil {
			return err
		}
		if err := p.from.exec(ctx, "commit"); err != nil {
			return err
		}
		if err := p.from.exec(ctx, begin); err != nil {
			return err
		}
	}
	return nil
}

// copyTable replaces the rows of a table on To, and adds their bytes to done. The commit is asynchronous.
func (p pair) copyTable(ctx context.Context, t table, done *atomic.Int64) error {
	var triggers, referenced bool
	err := p.to.QueryRow(ctx, `select relhastriggers, exists (select from pg_trigger t
		join pg_constraint k on k.oid = tgconstraint where tgrelid = c.oid and confrelid = c.oid)
		from pg_class c where oid = $1::regclass`, t.Name).Scan(&triggers, &referenced)
	if err != nil {
		return p.to.wrap(err)
	}

	options := "encoding 'UTF8'"
	if p.from.PgConn().ParameterStatus("server_encoding") == p.to.PgConn().ParameterStatus("server_encoding") {
		options = "encoding 'SQL_ASCII'" // no conversion
	}
	columns := ""
	if t.Columns != "" {
		columns = " (" + t.Columns + ")"
	}

	clear := "truncate only " + t.Name
	freeze := ", freeze"
	if referenced || t.Extension {
		clear = "delete" + t.rows()
		freeze = ""
	}
	if triggers {
		clear = "set local session_replication_role = replica; " + clear
	}

	if err := p.to.exec(ctx, "begin; set local synchronous_commit = off; "+clear); err != nil {
		return p.to.wrap(err)
	}

	r, w := io.Pipe()
	var reader errgroup.Group
	reader.Go(func() error {
		buffered := bufio.NewWriterSize(countingWriter{w, done}, 64<<10-5) // as much as pgconn sends in one message
		_, err := p.from.PgConn().CopyTo(ctx, buffered, "copy (select "+t.Columns+t.rows()+") to stdout ("+options+")")
		if err == nil {
			err = buffered.Flush()
		}
		_ = w.CloseWithError(err) // it never fails
		return p.from.wrap(err)
	})

	_, err = p.to.PgConn().CopyFrom(ctx, r, "copy "+t.Name+columns+" from stdin ("+options+freeze+")")
	_ = r.Close() // it never fails
	if readErr := reader.Wait(); err != nil || readErr != nil {
		return fmt.Errorf("failed to copy table %s: %w", t.Name, cmp.Or(p.to.wrap(err), readErr))
	}
	return p.to.wrap(p.to.exec(ctx, "commit"))
}

// rows returns the FROM and WHERE clauses that select the rows to copy.
func (t table) rows() string { return " from only " + t.Name + " " + t.Condition }

type countingWriter struct {
	io.Writer
	bytes *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.bytes.Add(int64(len(p)))
	return w.Writer.Write(p)
}
