package logical

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

const (
	// maxRow is the size in bytes of the largest row that a job copies.
	maxRow = 1 << 30
	// beginLoadSQL begins a transaction on To. A later mark makes it durable. To plan the search for an owner's code takes
	// longer than to load a small table, so it is done once.
	beginLoadSQL = "begin; set local synchronous_commit = off; set local plan_cache_mode = force_generic_plan;"
	// beginSnapshotSQL begins a transaction for reading. It is not read-only, since confinement takes temporary tables.
	beginSnapshotSQL = "begin isolation level repeatable read;"
)

// copyTable replaces the rows of a table on To, and adds their bytes to done.
func (p pair) copyTable(ctx context.Context, t table, done *atomic.Int64) error {
	if err := p.to.exec(ctx, beginLoadSQL); err != nil {
		return p.to.wrap(err)
	}
	if err := p.loadRows(ctx, t, done); err != nil {
		return err
	}
	return p.to.wrap(p.to.exec(ctx, "commit"))
}

// copyAnew is copyTable in sessions of its own, with ANALYZE.
func (p pair) copyAnew(ctx context.Context, t table) error {
	own, err := p.open(ctx, p.to.database, migration().ForRows(maxRow))
	if err != nil {
		return err
	}
	defer own.close()

	if err := own.copyTable(ctx, t, new(atomic.Int64)); err != nil {
		return err
	}
	return own.to.wrap(own.to.exec(ctx, "set synchronous_commit = off; analyze "+t.Name))
}

// loadRows is copyTable within a transaction of the caller.
//
// No statement puts given rows into a materialized view, and a refresh may fail, take hours or give other rows. But it
// is stored like a table, so it is declared to be one until the rows are in. No other transaction sees that.
func (p pair) loadRows(ctx context.Context, t table, done *atomic.Int64) error {
	if !t.View {
		return p.streamRows(ctx, t, done)
	}
	if !p.to.superuser {
		return p.to.wrap(p.to.exec(ctx, "set local row_security = on; refresh materialized view "+t.Name))
	}

	declare := func(kind string) string {
		return fmt.Sprintf("update pg_class set relkind = '%s', relhasrules = %t, relispopulated = true "+
			"where oid = %s::regclass", kind, kind == "m", session.Literal(t.Name))
	}
	if err := p.to.exec(ctx, "refresh materialized view "+t.Name+" with no data;"+declare("r")); err != nil {
		return p.to.wrap(err)
	}
	if err := p.streamRows(ctx, t, done); err != nil {
		return err
	}
	return p.to.wrap(p.to.exec(ctx, declare("m")))
}

// clear empties a table, and reports whether it has a new file, into which rows can be copied frozen.
func (c *client) clear(ctx context.Context, t table, author session.Role) (truncated bool, err error) {
	var triggers, needsDelete bool
	err = c.QueryRow(ctx, `select relhastriggers, exists (select from pg_trigger t
			left join pg_constraint k on k.oid = tgconstraint
			where tgrelid = c.oid and (confrelid = c.oid or tgenabled in ('A', 'R')))
		from pg_class c where oid = $1::regclass`, t.Name).Scan(&triggers, &needsDelete)
	if err != nil {
		return false, err
	}

	if triggers { // a deferred trigger would fire at the commit, which is not confined
		if err := c.exec(ctx, "set local session_replication_role = replica; set constraints all immediate"); err != nil {
			return false, err
		}
	}
	if needsDelete || t.Extension != "" {
		return false, c.privileged().DeleteRows(ctx, author, t.Name)
	}
	return true, c.exec(ctx, "truncate only "+t.Name)
}

// beginLoad empties a table, and says how it gets its rows. Its lock keeps the owner from adding code meanwhile.
func (c *client) beginLoad(ctx context.Context, t table, options string) (session.Load, error) {
	load := session.Load{Table: t.Name, Columns: t.Columns, Options: options}
	if err := c.exec(ctx, "lock table only "+t.Name+" in row exclusive mode"); err != nil {
		return load, err
	}
	author, err := c.privileged().AuthorOf(ctx, t.Name)
	if err != nil {
		return load, err
	}

	if author.Lesser {
		load.AsOwner = func(sql string) error { return c.privileged().RunAs(ctx, author, sql) }
	}
	load.Freeze, err = c.clear(ctx, t, author)
	return load, err
}

// readRows names a table in COPY, because planning a query would run the code in its indexes.
func (c *client) readRows(ctx context.Context, t table, load session.Load, w io.Writer) error {
	const copiesViewsMajor = 18
	if t.View && c.major() < copiesViewsMajor {
		return c.privileged().CopyView(ctx, load, w)
	}
	_, err := c.PgConn().CopyTo(ctx, w, "copy "+load.Target()+" to stdout ("+load.Options+")")
	return err
}

func (p pair) streamRows(ctx context.Context, t table, done *atomic.Int64) error {
	options := "encoding 'UTF8'"
	if p.from.encoding() == p.to.encoding() {
		options = "encoding 'SQL_ASCII'" // no conversion
	}
	load, err := p.to.beginLoad(ctx, t, options)
	if err != nil {
		return p.to.wrap(err)
	}

	r, w := io.Pipe()
	var reader errgroup.Group
	reader.Go(func() error {
		err := panics.Catch(func() error {
			buffered := bufio.NewWriterSize(countingWriter{w, done}, 64<<10-5) // as much as pgconn sends in one message
			if err := p.from.readRows(ctx, t, load, buffered); err != nil {
				return err
			}
			return buffered.Flush()
		})
		_ = w.CloseWithError(err) // it never fails
		return p.from.wrap(err)
	})

	err = p.to.privileged().LoadRows(ctx, load, r)
	_ = r.Close() // it never fails
	readErr := reader.Wait()
	const queryCanceled = "57014"
	if readErr != nil && hasCode(err, queryCanceled) { // To only knows that the copy was canceled
		return readErr
	}
	return cmp.Or(p.to.wrap(err), readErr)
}

type countingWriter struct {
	io.Writer
	bytes *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.bytes.Add(int64(len(p)))
	return w.Writer.Write(p)
}

// sharedTable is a table that the comparison has found on both sides.
type sharedTable struct {
	compare.Table
	source table // the zero value if the copy does not know it
}

// isCarried reports whether replication leaves changes of the table to the cutover.
func (t sharedTable) isCarried() bool {
	return t.source.Name != "" && t.source.Replication != allChanges
}

// Digest is [compare.Table.Digest] with the rights of the table's owner.
func (t sharedTable) Digest(ctx context.Context, conn *pgx.Conn) (d compare.Digest, err error) {
	d.Rows, d.Checksum, err = session.Privileged{Conn: conn}.Summarize(ctx, t.DigestSQL(), t.Name)
	return d, err
}

// Count is [compare.Table.Count] with the rights of the table's owner.
func (t sharedTable) Count(ctx context.Context, conn *pgx.Conn) (d compare.Digest, err error) {
	d.Rows, _, err = session.Privileged{Conn: conn}.Summarize(ctx, "select count(*), 0 from only "+t.Name, t.Name)
	return d, err
}

// haveSameCounts reports whether one query on each side finds that each of some tables has the same number of rows.
// After a failure it returns false, so that the caller goes through them one by one, and learns the reason.
func (p pair) haveSameCounts(ctx context.Context, tables []string) bool {
	from, to, err := both(ctx, p, func(ctx context.Context, conn *pgx.Conn) (d compare.Digest, err error) {
		d.Rows, d.Checksum, err = session.Privileged{Conn: conn}.Summarize(ctx, compare.CountsSQL(tables), tables...)
		return d, err
	})
	return err == nil && from == to
}

// sharedTables returns them smallest first. tables are those of From.
func (p pair) sharedTables(ctx context.Context, tables []table) (all []sharedTable, err error) {
	from, to, err := both(ctx, p, compare.ReadTables)
	sources := map[string]table{}
	for _, t := range tables {
		sources[t.Name] = t
	}
	for _, t := range compare.CommonTables(from, to) {
		all = append(all, sharedTable{t, sources[t.Name]})
	}
	return all, err
}

// replacement configures replace.
type replacement struct {
	maxRow int  // in bytes
	trial  bool // roll it back
}

// replace copies a table in sessions of its own, and compares the result with the snapshot that it was copied from.
func (p pair) replace(ctx context.Context, t sharedTable, o replacement) error {
	own, err := p.open(ctx, p.to.database, migration().ForRows(o.maxRow))
	if err != nil {
		return err
	}
	defer own.close()

	if err := own.from.exec(ctx, beginSnapshotSQL); err != nil {
		return err
	}
	if err := own.to.exec(ctx, beginLoadSQL); err != nil {
		return err
	}
	if err := own.loadRows(ctx, t.source, new(atomic.Int64)); err != nil {
		return err
	}

	want, have, err := both(ctx, own, t.Digest)
	switch {
	case err != nil:
		return err
	case have != want && t.source.View && !own.to.superuser: // the refresh stays, in case that is accepted
		return cmp.Or(own.to.exec(ctx, "commit"), refused("without a superuser it can only be refreshed, which gives "+
			"other rows; refresh it on the publisher after the last write"))
	case have != want:
		return refused("it has %s, but a new copy has %s", want, have)
	case o.trial:
		return own.to.exec(ctx, "rollback")
	}
	return own.to.wrap(own.to.exec(ctx, "commit"))
}

// refresh copies the selected ones of the carried tables ahead of the cutover, if they differ. It leaves out those of
// extensions with a preloaded library, whose workers would run their jobs twice. A rehearsal reports what fails here.
func (r *replica) refresh(ctx context.Context, selected func(table) bool) error {
	libraries, err := column(ctx, r.to, "select setting from pg_settings where name = 'shared_preload_libraries'")
	if err != nil {
		return err
	}
	mayHaveWorkers := func(extension string) bool {
		return extension != "" && (len(libraries) == 0 || strings.Contains(libraries[0], extension))
	}

	tables, err := r.sharedTables(ctx, r.tables)
	for _, t := range tables {
		if !t.isCarried() || !selected(t.source) || mayHaveWorkers(t.source.Extension) {
			continue
		}

		want, have, err := both(ctx, r.pair, t.Digest)
		if err == nil && have != want {
			err = r.replace(ctx, t, replacement{maxRow: maxRow})
		}
		if err != nil && !isRejection(err) {
			return err
		}
	}
	return err
}

// fillViews copies the materialized views that only From has populated.
func (r *replica) fillViews(ctx context.Context) error {
	empty, err := column(ctx, r.to, "select oid::regclass::text from pg_class where not relispopulated")
	for _, t := range r.tables {
		if !t.View || !slices.Contains(empty, t.Name) {
			continue
		}
		if err := r.copyAnew(ctx, t); isRejection(err) {
			r.failures = append(r.failures, failure{dump.Entry{Kind: "MATERIALIZED VIEW", Name: t.Name}, err})
		} else if err != nil {
			return err
		}
	}
	return err
}
