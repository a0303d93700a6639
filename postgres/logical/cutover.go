package logical

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

const (
	// catchUpTimeout bounds the wait for To to apply what From has committed.
	catchUpTimeout = time.Minute
	// closeEnough is the delay of To from which a cutover begins.
	closeEnough = 100 * time.Millisecond
	// quietTime is how long a publisher without a fence must have had no writes.
	quietTime = time.Second
	// maxCutoverRow is the size in bytes of the largest row that a cutover copies, since it runs in the daemon.
	maxCutoverRow = 64 << 20
)

// markSQL commits a WAL record and returns its end. All earlier commits are then flushed, also on synchronous standbys.
const markSQL = "select pg_logical_emit_message(true, 'pgctl', '')::text"

// CutoverOptions configures [Link.PrepareCutover].
type CutoverOptions struct {
	Reverse *Link // if not nil, is made ready for [Link.Subscribe]
	// Counts and Checksums compare the replicated tables too. The others are always compared.
	Counts, Checksums bool
	// Fenced means that the caller closes From to clients before [Cutover.Finish]. Otherwise Finish verifies that writes
	// have stopped, and calls [SetReadOnly], which the caller must undo after a failure.
	Fenced bool
	// KeepRoles leaves the roles of To alone.
	KeepRoles bool
}

// Cutover holds the sessions of a cutover, so that a restart or failover of either side makes it fail. It does nothing
// that keeps the link from continuing. If it is given up, [Release] removes the reverse link.
type Cutover struct {
	Status Status // when the sessions were opened; without Stalled

	link      Link
	options   CutoverOptions
	servers   pair
	databases []*databaseCutover
}

type databaseCutover struct {
	pair
	schema, reverseSchema string // fingerprints
	tables                []table
	sequences             sequences // that To has
	compared              int
	copied                []string
}

// Result describes a cutover after which To has all changes.
type Result struct {
	Reverse Baseline
	Summary string
}

// PrepareCutover does the part of a cutover during which clients can still write. It fails if the link is broken or a
// schema has changed. Its sessions are then closed, but parts of the reverse link may be left for [Release].
func (l Link) PrepareCutover(ctx context.Context, b Baseline, o CutoverOptions) (*Cutover, error) {
	servers, err := l.connect(ctx)
	if err != nil {
		return nil, err
	}

	c := &Cutover{link: l, options: o, servers: servers}
	if err := c.prepareAll(ctx, b); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// prepareAll sets c.Status and prepares each database.
func (c *Cutover) prepareAll(ctx context.Context, b Baseline) (err error) {
	c.Status, err = c.link.checkPublisher(ctx, c.servers.from, b)
	if err := asError(c.Status.Broken, err); err != nil {
		return err
	}
	c.Status.ToTimeline, err = c.servers.to.timeline(ctx)
	if err != nil {
		return err
	}

	for _, database := range c.link.Databases {
		if err := c.prepare(ctx, database, b.Schemas[database]); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the sessions.
func (c *Cutover) Close() {
	c.servers.close()
	for _, d := range c.databases {
		d.close()
	}
}

func (c *Cutover) prepare(ctx context.Context, database, schema string) (err error) {
	d := &databaseCutover{schema: schema}
	d.pair, err = c.servers.open(ctx, database, migration())
	if err != nil {
		return err
	}
	c.databases = append(c.databases, d)

	d.tables, err = d.from.tables(ctx)
	if err != nil {
		return err
	}
	others, err := d.to.tables(ctx)
	if err != nil {
		return err
	}
	usable := namesOf(others, func(t table) bool { return t.Extension && t.Usable })
	d.tables = slices.DeleteFunc(d.tables, func(t table) bool {
		return t.Extension && (!t.Usable || !slices.Contains(usable, t.Name))
	})

	if reverse := c.options.Reverse; reverse != nil {
		_, d.reverseSchema, err = reverse.publish(ctx, d.to)
		if err == nil {
			err = reverse.subscribe(ctx, d.from, false)
		}
		if err != nil {
			return fmt.Errorf("failed to prepare the way back: %w", err)
		}
	}

	// Both also fill the caches of the sessions.
	if err := asError(d.from.verifySchema(ctx, c.link.Name, d.schema)); err != nil {
		return err
	}
	return d.copySequences(ctx)
}

func (d *databaseCutover) copySequences(ctx context.Context) error {
	current, err := d.from.sequences(ctx)
	if err == nil {
		err = d.to.setSequences(ctx, current, d.sequences)
	}
	d.sequences = current
	return err
}

// CatchUp waits until To is only moments behind. It fails if To takes over a minute to apply one commit of From. If To
// keeps applying but never gets close, it gives up without an error.
func (c *Cutover) CatchUp(ctx context.Context) error {
	for deadline := clock.SinceBoot() + catchUpTimeout; clock.SinceBoot() < deadline; {
		began := clock.SinceBoot()
		if err := c.awaitApplied(ctx); err != nil || clock.SinceBoot()-began < closeEnough {
			return err
		}
	}
	return nil // the network is slow, or the load is high; the caller bounds the pause
}

// awaitApplied waits until To has applied everything that From has committed. A worker handles its messages in order,
// so it has done that once it receives a later position.
func (c *Cutover) awaitApplied(ctx context.Context) error {
	mark, err := scalar[string](ctx, c.servers.from, markSQL)
	if err != nil {
		return err
	}

	began := clock.SinceBoot()
	for {
		done, err := scalar[int](ctx, c.servers.to, `select count(*) from pg_stat_subscription
			where starts_with(subname, $1 || '_') and relid is null and received_lsn >= $2::pg_lsn`, c.link.Name, mark)
		waited := clock.SinceBoot() - began
		if done == len(c.databases) {
			return nil
		}
		if waited > catchUpTimeout {
			return fmt.Errorf("the subscriber has not caught up within %s: it has a conflict, or too much load", catchUpTimeout)
		}
		if err != nil {
			return err
		}

		if waited > closeEnough { // the WAL sender of 12.3 does not report every position
			if err := c.servers.from.exec(ctx, markSQL); err != nil {
				return err
			}
		}
		if err := clock.Sleep(ctx, min(time.Millisecond+waited/10, closeEnough)); err != nil {
			return err
		}
	}
}

// Finish makes To complete and proves that. Its standbys then have everything too.
//
// It returns model.CodeRefused if From has prepared transactions or a replicated table differs. It also fails if From
// is still written to or a schema has changed. From may then be read-only; see [CutoverOptions].
func (c *Cutover) Finish(ctx context.Context) (r Result, err error) {
	var before string
	if !c.options.Fenced {
		before, err = c.stopWrites(ctx)
		if err != nil {
			return r, err
		}
	}

	prepared, err := column(ctx, c.servers.from, "select gid from pg_prepared_xacts where database = any ($1::text[])",
		c.link.Databases)
	if err != nil {
		return r, err
	}
	if len(prepared) > 0 {
		return r, refused("prepared transactions must be committed or rolled back: %s", some(prepared))
	}
	if err := c.drain(ctx); err != nil {
		return r, err
	}

	notes, err := c.complete(ctx)
	r.Summary = c.summary(notes)
	if err != nil {
		return r, err
	}
	if !c.options.Fenced {
		if err := c.verifyUnchanged(ctx, before, true); err != nil {
			return r, err
		}
	}
	if err := c.servers.to.exec(ctx, markSQL); err != nil {
		return r, err
	}

	if c.options.Reverse != nil {
		r.Reverse, err = c.createReverseSlots(ctx)
	}
	return r, err
}

// complete copies what replication leaves out.
func (c *Cutover) complete(ctx context.Context) (notes []string, err error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(4)

	group.Go(func() (err error) {
		if err := asError(c.link.verifyDatabases(ctx, c.servers.from)); err != nil || c.options.KeepRoles {
			return err
		}
		notes, err = c.link.copyGlobals(ctx, c.servers)
		if err != nil || c.link.Mirror {
			return err
		}
		return note(ctx, c.servers.to, &notes, "these roles have no password: %s", `select rolname::text from pg_authid
			where rolcanlogin and rolpassword is null and rolname !~ '^pgctl' order by 1`)
	})

	for _, d := range c.databases {
		group.Go(func() error {
			if err := asError(d.from.verifySchema(ctx, c.link.Name, d.schema)); err != nil {
				return err
			}
			for _, t := range d.tables {
				if err := d.reconcile(ctx, t, c.options); err != nil {
					return err
				}
			}
			return d.copySequences(ctx)
		})
	}

	err = group.Wait()
	return notes, err
}

// digest returns the number of rows and, if asked, a checksum that does not depend on their order.
func (c *client) digest(ctx context.Context, t table, checksum bool) (string, error) {
	sql := "select count(*) || ' rows'"
	if checksum {
		sql += " || concat(' with checksum ', sum(('x' || left(md5(row(" + t.Columns + ")::text), 16))::bit(64)::bigint))"
	}
	return scalar[string](ctx, c, sql+t.rows())
}

// reconcile compares a table. A difference is an error if it is replicated, and is otherwise repaired.
func (d *databaseCutover) reconcile(ctx context.Context, t table, o CutoverOptions) error {
	replicated := t.Replication == allChanges
	if replicated && !o.Counts && !o.Checksums {
		return nil
	}

	var have string
	var other errgroup.Group
	other.Go(func() (err error) {
		have, err = d.to.digest(ctx, t, o.Checksums || !replicated)
		return err
	})
	want, err := d.from.digest(ctx, t, o.Checksums || !replicated)
	d.compared++
	otherErr := other.Wait()
	if err := cmp.Or(otherErr, err); err != nil || have == want {
		return err
	}
	if replicated {
		return refused("table %s of database %s has %s, but its copy has %s", t.Name, d.from.database, want, have)
	}

	from, err := d.from.server.dial(ctx, d.from.database, migration().ForRows(maxCutoverRow))
	if err != nil {
		return err
	}
	defer from.close()
	d.copied = append(d.copied, t.Name)
	return pair{from, d.to}.copyTable(ctx, t, new(atomic.Int64))
}

func (c *Cutover) createReverseSlots(ctx context.Context) (Baseline, error) {
	b := Baseline{Schemas: map[string]string{}, FromTimeline: c.Status.ToTimeline, ToTimeline: c.Status.FromTimeline}
	var group errgroup.Group
	for _, d := range c.databases {
		b.Schemas[d.to.database] = d.reverseSchema

		sql := "select pg_create_logical_replication_slot($1, 'pgoutput')"
		if d.to.major() >= config.FailoverSlotsMajor {
			sql = "select pg_create_logical_replication_slot($1, 'pgoutput', failover => true)"
		}
		group.Go(func() error { return d.to.wrap(d.to.exec(ctx, sql, c.options.Reverse.slot(d.to.database))) })
	}
	return b, group.Wait()
}

func (c *Cutover) summary(notes []string) string {
	var compared, carried int
	var copied []string
	for _, d := range c.databases {
		compared += d.compared
		carried += len(d.sequences)
		copied = append(copied, d.copied...)
	}

	parts := []string{fmt.Sprintf("every commit was applied; tables compared: %d; sequences set: %d", compared, carried)}
	if len(copied) > 0 {
		parts = append(parts, "copied again: "+some(copied))
	}
	return strings.Join(append(parts, notes...), "; ")
}

// stopWrites makes From read-only unless it is being written to, and returns its state.
func (c *Cutover) stopWrites(ctx context.Context) (state string, err error) {
	state, err = c.state(ctx, false)
	if err != nil {
		return "", err
	}
	if err := clock.Sleep(ctx, quietTime); err != nil {
		return "", err
	}
	if err := c.verifyUnchanged(ctx, state, false); err != nil {
		return "", err
	}

	if err := c.servers.from.setReadOnly(ctx, c.link.Databases, true); err != nil {
		return "", err
	}
	return c.state(ctx, true)
}

var errWriting = errors.New("writes to the source have not stopped")

func (c *Cutover) verifyUnchanged(ctx context.Context, before string, thorough bool) error {
	now, err := c.state(ctx, thorough)
	if err == nil && now != before {
		return fmt.Errorf("%w: rows, sequences or the schema have just changed", errWriting)
	}
	return err
}

// drain is awaitApplied for a From that must have no writing transaction.
func (c *Cutover) drain(ctx context.Context) error {
	writers, err := column(ctx, c.servers.from, "select "+describeClientSQL+clientsSQL+" and backend_xid is not null",
		c.link.Databases)
	if err != nil {
		return err
	}
	if len(writers) > 0 {
		return fmt.Errorf("%w: %s", errWriting, some(writers))
	}
	return c.awaitApplied(ctx)
}

// state returns a value that changes with each write to From; unless thorough, only with those that are replicated.
func (c *Cutover) state(ctx context.Context, thorough bool) (string, error) {
	err := c.drain(ctx)
	if err != nil {
		return "", err
	}

	var state strings.Builder
	add := func(part any, failure error) {
		fmt.Fprintln(&state, part)
		err = cmp.Or(err, failure)
	}

	add(column(ctx, c.servers.to, "select remote_lsn::text from pg_replication_origin_status order by local_id"))
	for _, d := range c.databases {
		add(d.from.sequences(ctx))
		add(d.from.fingerprint(ctx, c.link.Name))
		for _, t := range d.tables {
			if thorough && t.Replication != allChanges {
				add(d.from.digest(ctx, t, true))
			}
		}
	}
	return state.String(), err
}

// clientsSQL selects the sessions of others in the databases $1. The type of another role's session may be hidden.
const (
	clientsSQL = ` from pg_stat_activity a join pg_roles r on r.oid = usesysid where datname = any ($1::text[])
		and application_name <> '` + application + `' and coalesce(backend_type, 'client backend') = 'client backend'
		and pid not in (select pid from pg_stat_replication) and rolname <> '` + config.ReplicationRole + `'`
	describeClientSQL = "format('process %s of role %s in database %s', pid, usename, datname)"
)

// SetReadOnly sets or resets default_transaction_read_only in databases, and ends their sessions so that it applies.
// It fails if a session that it may not end could still write, unless that is a superuser's, as of a managed service.
func SetReadOnly(ctx context.Context, s Server, databases []string, on bool) error {
	c, err := s.primary(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	return c.setReadOnly(ctx, databases, on)
}

func (c *client) setReadOnly(ctx context.Context, databases []string, on bool) error {
	const mayEnd = `(current_setting('is_superuser')::bool
		or not rolsuper and (pg_has_role(usesysid, 'usage') or pg_has_role('pg_signal_backend', 'usage')))`
	// The spelling tells this setting from one that the database has had before, which is left alone.
	const hasSetting = `exists (select from pg_db_role_setting, unnest(setconfig) s
		where setdatabase = d.oid and setrole = 0 and s ~ ('^default_transaction_read_only=' || $2))`

	action := " reset default_transaction_read_only"
	condition := hasSetting
	value := "Yes"
	if on {
		action = " set default_transaction_read_only = 'Yes'"
		condition = "not " + hasSetting
		value = "(on|true)"

		others, err := column(ctx, c, "select "+describeClientSQL+clientsSQL+" and not rolsuper and not "+mayEnd, databases)
		if err != nil {
			return err
		}
		if len(others) > 0 {
			return refused("these sessions of the source must end, or the role needs pg_signal_backend: %s", some(others))
		}
	}

	altered, err := column(ctx, c, "select datname::text from pg_database d where datname = any ($1::text[]) and "+
		condition, databases, value)
	if err != nil || !on && len(altered) == 0 {
		return err
	}

	for _, database := range altered { // one failure must not leave the others read-only
		failure := c.exec(ctx, "alter database "+session.Quote(database)+action)
		err = cmp.Or(err, failure)
	}
	if err != nil {
		return c.wrap(err)
	}
	return c.wrap(c.exec(ctx, "select pg_terminate_backend(pid)"+clientsSQL+" and "+mayEnd, databases))
}

// Checkpoint requests a checkpoint or restartpoint at each address in turn, so that a restart takes little time. It
// ignores failures, which only make that slower.
func Checkpoint(ctx context.Context, s Server) {
	for _, a := range s.Addresses {
		if c, err := s.at(a).dialAny(ctx); err == nil {
			_ = c.exec(ctx, "checkpoint")
			c.close()
		}
	}
}
