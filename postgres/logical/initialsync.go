package logical

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

// InitialSyncOptions configures [Link.InitialSync].
type InitialSyncOptions struct {
	Tools
	// KeepSchema keeps the roles and the objects of To, and replaces its rows. The schema of a mirror is replaced
	// nonetheless if it differs.
	KeepSchema bool
}

// Progress describes a copy. Done is in bytes of text, and Total is an estimate from the sizes of the tables.
type Progress struct {
	Step        string
	Done, Total int64
}

// copier is the state of [Link.InitialSync].
type copier struct {
	Link
	InitialSyncOptions
	servers pair
	done    atomic.Int64

	mu       sync.Mutex
	progress Progress
	report   func(Progress)
}

// InitialSync creates the publications and slots, which must not exist, and replaces all databases of To by the state
// of From at the beginning of the slots. It returns notes on roles and locales. It holds whole rows in memory, so it
// belongs in a child job. What DDL changes meanwhile is left to [Link.Run].
//
// It returns model.CodeRefused if To cannot take an extension or a table. A failure leaves To partly replaced, and
// publications and slots on From, which [Release] must drop before another attempt.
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

	if o.KeepSchema && l.Mirror {
		c.KeepSchema, err = c.sameSchemas(ctx)
		if err != nil {
			return b, nil, err
		}
	}
	if !c.KeepSchema {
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
		if err := c.checkExtensions(ctx); err != nil {
			return b, nil, err
		}
	}

	return b, notes, c.copyDatabases(ctx)
}

func (c *copier) sameSchemas(ctx context.Context) (bool, error) {
	for _, database := range c.Databases {
		p, err := c.servers.openForJob(ctx, database)
		if isDenied(err) {
			return false, nil
		}
		if err != nil {
			return false, err
		}

		found, err := (&replica{Link: c.Link, pair: p}).compareCatalogs(ctx)
		p.close()
		if err != nil || len(found.Differences) > 0 {
			return false, err
		}
	}
	return true, nil
}

func (c *copier) step(step string, total int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done.Store(0)
	c.progress = Progress{Step: step, Total: total}
	c.report(c.progress)
}

func (c *copier) copyDatabases(ctx context.Context) error {
	defer every(ctx, time.Second, c.reportProgress)()
	defer c.guardUpdates(ctx, c.servers.from.server)()

	for _, database := range c.Databases {
		p, err := c.servers.openForJob(ctx, database)
		if err != nil {
			return err
		}
		err = c.copyDatabase(ctx, &replica{Link: c.Link, Tools: c.Tools, pair: p, record: newRecord()})
		p.close()
		if err != nil {
			return err
		}
	}
	return c.servers.to.exec(ctx, markSQL) // the rest was committed asynchronously
}

func (c *copier) reportProgress(context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progress.Done = c.done.Load()
	c.report(c.progress)
}

func (c *copier) copyDatabase(ctx context.Context, r *replica) (err error) {
	database := r.to.database
	c.step("creating the publications of database "+database, 0)
	for _, side := range []*client{r.from, r.to} { // To has tables if it keeps its schema
		if err := c.lendIdentities(ctx, side); err != nil {
			return err
		}
	}
	if err := c.publish(ctx, r.from, func(table) bool { return true }); err != nil {
		return err
	}

	c.step("waiting for older transactions, to create the slot of database "+database, 0)
	sender, err := r.from.server.dial(ctx, database, migration().InWALSender())
	if err != nil {
		return err
	}
	defer sender.close()
	begin, err := r.createSlot(ctx, sender)
	if err != nil {
		return err
	}

	c.step("copying the schema of database "+database, 0)
	if err := r.createTables(ctx, c.KeepSchema); err != nil {
		return err
	}
	if err := c.copyTables(ctx, r, begin); err != nil {
		return err
	}
	sender.close() // the snapshot holds back VACUUM

	c.step("building the indexes of database "+database, 0)
	if err := r.createIndexes(ctx); err != nil {
		return err
	}

	c.step("analyzing database "+database, 0)
	if err := r.to.exec(ctx, "set synchronous_commit = off"); err != nil {
		return r.to.wrap(err)
	}
	if err := r.to.exec(ctx, "analyze"); err != nil {
		return r.to.wrap(err)
	}
	return c.saveRecord(ctx, r.to, r.record)
}

// createSlot reads the tables as of the beginning of a new slot. It returns statements that begin a transaction with
// that snapshot, which work until the next statement of sender.
func (r *replica) createSlot(ctx context.Context, sender *client) (begin string, err error) {
	options := "EXPORT_SNAPSHOT"
	if sender.major() >= config.FailoverSlotsMajor {
		options = "(SNAPSHOT 'export', FAILOVER)"
	}
	var snapshot string
	err = sender.QueryRow(ctx, "CREATE_REPLICATION_SLOT "+r.slot(sender.database)+" LOGICAL pgoutput "+options).
		Scan(nil, nil, &snapshot, nil)
	if err != nil {
		return "", sender.wrap(err)
	}

	begin = beginSnapshotSQL + "set transaction snapshot " + session.Literal(snapshot)
	if err := r.from.exec(ctx, begin); err != nil {
		return "", err
	}
	defer r.from.rollBack(ctx)
	r.record.Schema, err = r.from.fingerprint(ctx, r.Name)
	if err != nil {
		return "", err
	}

	r.tables, err = r.from.tables(ctx, r.Name)
	for _, t := range r.tables {
		if t.Published != t.Replication {
			r.record.Schema = ""
		} else if t.Published != noChanges {
			r.record.Tables[t.Name] = t.stamp()
		}
	}
	return begin, err
}

// createTables creates all but indexes, constraints and triggers.
func (r *replica) createTables(ctx context.Context, keepSchema bool) error {
	hasPublic, err := scalar[bool](ctx, r.from, "select to_regnamespace('public') is not null")
	if err != nil {
		return err
	}
	if !hasPublic && !keepSchema {
		_ = r.to.exec(ctx, "drop schema public") // or the comparison reports it
	}

	if err := r.from.despiteDDL(ctx, func() error { return r.readSchemas(ctx) }); err != nil {
		return err
	}
	r.record.learn(r.wanted...)
	if err := r.createExtensions(ctx); err != nil {
		return err
	}

	failures, err := r.create(ctx, isPreData)
	if !slices.ContainsFunc(failures, func(f failure) bool { return f.entry.Is("EXTENSION", "TABLE") }) {
		return err
	}
	var reasons []string
	for _, f := range failures {
		reasons = append(reasons, f.String())
	}
	return refused("%s", some(reasons))
}

// isPreData includes the privileges on schemas, which the code of an owner needs for the rows.
func isPreData(e dump.Entry) bool {
	return e.Section == dump.PreData || (e.Is("ACL") && strings.HasPrefix(e.Name, "SCHEMA "))
}

func (r *replica) createIndexes(ctx context.Context) error {
	if err := r.createAtOnce(ctx, "INDEX", "CONSTRAINT"); err != nil {
		return err
	}
	if _, err := r.create(ctx, func(e dump.Entry) bool { return e.Is("INDEX ATTACH") }); err != nil {
		return err
	}
	if err := r.createAtOnce(ctx, "FK CONSTRAINT"); err != nil {
		return err
	}
	return r.createRest(ctx)
}

// copyTables leaves materialized views and the tables of extensions to createRest and the cutover.
func (c *copier) copyTables(ctx context.Context, r *replica, begin string) error {
	wanted := tableNames(r.wanted)
	tables := slices.DeleteFunc(slices.Clone(r.tables), func(t table) bool { return t.Extension != "" || !wanted[t.Name] })
	var total int64
	for _, t := range tables {
		total += t.Bytes
	}

	c.step("copying the tables of database "+r.to.database, total)
	queue := queueOf(tables)
	group, ctx := errgroup.WithContext(ctx)
	for range min(c.Jobs, len(queue)) {
		group.Go(func() (err error) {
			for err == nil && len(queue) > 0 {
				err = c.copyQueued(ctx, r.to.database, queue, begin)
			}
			return err
		})
	}
	return group.Wait()
}

// copyQueued copies tables in sessions of its own, until queue is empty or a table fails.
func (c *copier) copyQueued(ctx context.Context, database string, queue <-chan table, begin string) error {
	p, err := c.servers.open(ctx, database, migration().ForRows(maxRow))
	if err != nil {
		return err
	}
	defer p.close()

	// A transaction for each table keeps the locks few and short.
	for t := range queue {
		if err := p.from.exec(ctx, begin); err != nil {
			return err
		}
		if err := p.copyTable(ctx, t, &c.done); err != nil {
			return p.from.in(ctx, database, func(from *client) error { return c.unlessAltered(ctx, from, t, err) })
		}
		if err := p.from.exec(ctx, "commit"); err != nil {
			return err
		}
	}
	return nil
}

// unlessAltered forgives the failure of a table that has had DDL since the snapshot, and so will be copied again.
func (c *copier) unlessAltered(ctx context.Context, from *client, t table, failure error) error {
	if now, err := from.table(ctx, c.Name, t.Name); err == nil && now.stamp() != t.stamp() {
		return nil
	}
	return fmt.Errorf("failed to copy table %s: %w", compare.Unquote(t.Name), failure)
}
