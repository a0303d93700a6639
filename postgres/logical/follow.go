package logical

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/dump"
	"github.com/pgctl/pgctl/postgres/session"
)

var errAltered = errors.New("the schema keeps changing")

// followDDL gives To the schema that From has now. It needs no event trigger, since it compares a dump with the record.
// What has changed is altered in place if that is simple, and is otherwise dropped and created again. A table that is
// new, or was dropped for that, is copied. It can be interrupted anywhere, and repeated.
//
// If From is fenced, tables are copied without being published.
func (r *replica) followDDL(ctx context.Context, fenced bool) (err error) {
	r.failures = nil
	r.subscribed = true
	r.record, err = r.loadRecord(ctx, r.to)
	if err != nil {
		return err
	}
	if err := r.dropPlaceholders(ctx); err != nil {
		return err
	}
	if !fenced {
		if err := r.lendIdentities(ctx, r.from); err != nil {
			return err
		}
	}

	schema, err := r.readCatalogs(ctx)
	if err != nil {
		return err
	}
	if err := r.alterInPlace(ctx); err != nil {
		return err
	}
	if err := r.removeObsolete(ctx); err != nil {
		return err
	}
	complete, err := r.addMissing(ctx, fenced)
	if err != nil {
		return err
	}

	r.record.Schema = ""
	if complete {
		r.record.Schema, err = r.followedUpTo(ctx, schema)
	}
	return errors.Join(err, r.saveRecord(ctx, r.to, r.record))
}

// readCatalogs reads the tables and both schemas, and returns the fingerprint that From had before.
func (r *replica) readCatalogs(ctx context.Context) (schema string, err error) {
	schema, err = r.from.fingerprint(ctx, "")
	if err != nil {
		return "", err
	}
	r.tables, err = r.from.tables(ctx, r.Name)
	if err != nil {
		return "", err
	}
	if err := r.readSchemas(ctx); err != nil {
		return "", err
	}

	// The apply worker silently skips a table that someone has created anew on To.
	unsubscribed, err := column(ctx, r.to, `select name from unnest($2::text[]) name, pg_subscription s where subname = $1
		and not exists (select from pg_subscription_rel where srsubid = s.oid and srrelid = to_regclass(name))`,
		r.slot(r.to.database), slices.Collect(maps.Keys(r.record.Tables)))
	for _, name := range unsubscribed {
		delete(r.record.Tables, name)
	}
	return schema, err
}

// followedUpTo returns the value for record.Schema: the definitions as they were before the pass, and the publications
// as it has left them.
func (r *replica) followedUpTo(ctx context.Context, schema string) (string, error) {
	members, err := scalar[string](ctx, r.from, "select concat("+membershipsSQL+")", r.Name)
	if err != nil {
		return "", err
	}

	tables, err := r.from.tables(ctx, r.Name)
	if slices.ContainsFunc(tables, func(t table) bool { return r.record.Tables[t.Name] != "" && r.record.isStale(t) }) {
		return "", nil
	}
	return schema + members, err
}

// alterInPlace leaves outdated what it cannot alter, except for an extension, which may lack that version on To.
func (r *replica) alterInPlace(ctx context.Context) error {
	present := r.present.ByKey()
	statements := map[dump.Key]string{}
	var altered dump.Entries
	for _, e := range r.wanted.Where(r.record.isOutdated) {
		old, exists := present[e.Key()]
		if sql, possible := alterSQL(old, e); exists && possible {
			statements[e.Key()] = sql
			altered = append(altered, e)
		}
	}
	if len(altered) == 0 {
		return nil
	}

	failures, err := r.apply(ctx, altered, func(l loader, ctx context.Context, e dump.Entry) error {
		return l.alter(ctx, e, statements[e.Key()])
	})
	if err != nil {
		return err
	}
	hopeless := func(f failure) bool {
		return f.entry.Is("EXTENSION") || f.entry.Create == present[f.entry.Key()].Create
	}
	for _, f := range failures {
		if _, held := errors.AsType[*consentError](f.err); held && hopeless(f) { // it would never be tried again
			return f.err
		}
	}
	r.record.learn(altered.Without(entriesOf(slices.DeleteFunc(failures, hopeless)))...)
	return r.readPresent(ctx)
}

// removeObsolete stops the changes of obsolete tables, lets the apply worker get past those that are on their way, and
// drops all that is obsolete.
func (r *replica) removeObsolete(ctx context.Context) error {
	roots := obsolete(r.record, r.wanted, r.present, r.tables)
	doomed := r.present.WithDependents(roots)
	r.forgetTables(tableNames(doomed))
	if err := r.unpublish(ctx, r.from, r.tables, r.record.isStale); err != nil {
		return err
	}
	if err := r.subscribe(ctx, r.to, true); err != nil {
		return err
	}

	var failures []failure
	drop := func() (err error) {
		failures, err = r.drop(ctx, doomed, failures)
		doomed = nil
		return err
	}
	if err := r.passOldChanges(ctx, drop); err != nil {
		return err
	}
	if err := errors.Join(drop(), r.dropPlaceholders(ctx)); err != nil {
		return err
	}
	if len(roots) > 0 {
		if err := r.readPresent(ctx); err != nil {
			return err
		}
	}

	r.recordWanted(roots.Without(roots.Without(r.present)), failures)
	return r.saveRecord(ctx, r.to, r.record)
}

// forgetTables removes from the record the named tables, and those that are stale or gone.
func (r *replica) forgetTables(names map[string]bool) {
	current := map[string]bool{}
	for _, t := range r.tables {
		current[t.Name] = !names[t.Name] && !r.record.isStale(t)
	}
	maps.DeleteFunc(r.record.Tables, func(name, _ string) bool { return !current[name] })
	maps.DeleteFunc(r.record.Compared, func(name string, _ bool) bool { return !current[name] })
	maps.DeleteFunc(r.record.Trials, func(name string, _ measure) bool { return !current[name] })
}

// drop drops entries, and adds to the failures. Of those that the link has not created, it takes only empty tables,
// such as a partition that an extension has made on both sides. Nothing cascades.
func (r *replica) drop(ctx context.Context, entries dump.Entries, failures []failure) ([]failure, error) {
	entries = entries.Where(func(e dump.Entry) bool { return r.record.knows(e) || e.Is("TABLE") })
	slices.Reverse(entries)
	more, err := r.apply(ctx, entries, func(l loader, ctx context.Context, e dump.Entry) error {
		return l.drop(ctx, e, r.record.knows(e))
	})
	return append(failures, more...), err
}

// recordWanted records the wanted entries before they are created, so that none can be taken for someone else's. Those
// that are stuck on To stay outdated.
func (r *replica) recordWanted(stuck dump.Entries, failures []failure) {
	before := r.record.Entries
	r.record.Entries = map[string]string{}
	r.record.learn(r.wanted...)
	for _, e := range stuck {
		r.record.Entries[idOf(e)] = before[idOf(e)]
	}

	index := stuck.ByKey()
	for _, f := range failures {
		if _, isStuck := index[f.entry.Key()]; isStuck {
			r.failures = append(r.failures, f)
		}
	}
}

// addMissing creates and fills what To lacks. It returns false if a table is left for the next pass.
func (r *replica) addMissing(ctx context.Context, fenced bool) (complete bool, err error) {
	before := tableNames(r.present)
	if err := r.createExtensions(ctx); err != nil {
		return false, err
	}
	if _, err := r.create(ctx, precedesRows); err != nil {
		return false, err
	}

	complete = true
	after := tableNames(r.present)
	wanted := tableNames(r.wanted)
	for _, t := range r.tables {
		if before[t.Name] || !wanted[t.Name] || t.Replication == noChanges {
			continue
		}
		if !after[t.Name] { // createRest tries again
			complete = false
			continue
		}

		r.step("copying table " + compare.Unquote(t.Name) + " of database " + r.to.database)
		if fenced {
			err = r.copyAnew(ctx, t)
		} else {
			err = r.addTable(ctx, t)
		}
		complete = complete && err == nil && !fenced
		if isRejection(err) {
			r.failures = append(r.failures, failure{dump.Entry{Kind: "TABLE", Name: t.Name}, err})
		} else if err != nil {
			return false, err
		}
	}

	if len(r.missing()) > 0 { // foreign keys need the other tables to be as far as the new ones
		if err := r.catchUp(ctx); err != nil {
			return false, err
		}
	}
	return complete, r.createRest(ctx)
}

// addTable publishes a table, and copies the rows that it had at that moment. The apply worker waits at its first
// change until that is done. PostgreSQL's own table synchronization would need further slots, workers and privileges.
func (r *replica) addTable(ctx context.Context, t table) error {
	p, err := r.open(ctx, r.to.database, migration().ForRows(maxRow))
	if err != nil {
		return err
	}
	defer p.close()
	if err := p.to.exec(ctx, beginLoadSQL+"lock table only "+t.Name+" in exclusive mode"); err != nil {
		return p.to.wrap(err)
	}

	var added table
	err = p.from.snapshotBetweenWrites(ctx, t.Name, func(holder *client) (err error) {
		if err := holder.exec(ctx, "alter publication "+r.publication(t.Replication)+" add table only "+t.Name); err != nil {
			return err
		}
		added, err = holder.table(ctx, r.Name, t.Name)
		if err == nil && (added.Definition != t.Definition || added.Replication != t.Replication) {
			return errAltered
		}
		return err
	})
	if err != nil {
		return err
	}

	if err := r.refreshSubscription(ctx); err != nil {
		return err
	}
	if err := p.loadRows(ctx, t, new(atomic.Int64)); err != nil {
		return err
	}
	if err := p.to.exec(ctx, "commit; analyze "+t.Name); err != nil {
		return p.to.wrap(err)
	}

	r.record.Tables[t.Name] = added.stamp()
	if t.Bytes < cheapTable {
		return nil
	}
	return r.saveRecord(ctx, r.to, r.record)
}

// refreshSubscription adds the published tables to the subscription. That locks each of them on both sides, and can so
// wait for someone who waits for addTable, which PostgreSQL cannot see as a deadlock. On From, the lockGuard ends that.
func (r *replica) refreshSubscription(ctx context.Context) error {
	c, err := r.to.server.dial(ctx, r.to.database, migration().With(session.Settings{"lock_timeout": "2s"}))
	if err != nil {
		return err
	}
	defer c.close()
	return c.wrap(c.exec(ctx, "alter subscription "+r.slot(c.database)+" refresh publication with (copy_data = false)"))
}

// cheapTable is the size in bytes below which a table is read again rather than recorded at once.
const cheapTable = 8 << 20

// beginReverse prepares a link in the other direction, but for its slot. The two sides count as equal.
func (r *replica) beginReverse(ctx context.Context, reverse Link) error {
	back := &replica{Link: reverse, Tools: r.Tools, pair: pair{from: r.to, to: r.from}, record: newRecord()}
	for _, c := range []*client{back.to, back.from} {
		if err := c.execAll(ctx, ReleaseSQL(reverse.Name+"_", "")); err != nil {
			return err
		}
	}

	schema, err := back.readCatalogs(ctx)
	if err != nil {
		return err
	}
	back.record.learn(back.wanted...)
	for _, e := range back.wanted.Without(back.present) {
		back.record.Absent[idOf(e)] = true
	}

	shared := tableNames(back.present)
	if err := reverse.publish(ctx, back.from, func(t table) bool { return shared[t.Name] }); err != nil {
		return err
	}
	tables, err := back.from.tables(ctx, reverse.Name)
	if err != nil {
		return err
	}
	for _, t := range tables {
		if t.Published != noChanges {
			back.record.Tables[t.Name] = t.stamp()
		}
		if t.Published == allChanges {
			back.record.Compared[t.Name] = true
		}
	}

	back.record.Schema, err = back.followedUpTo(ctx, schema)
	if err != nil {
		return err
	}
	if err := reverse.saveRecord(ctx, back.to, back.record); err != nil {
		return err
	}
	return reverse.subscribe(ctx, back.to, false)
}
