package objectcopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/session"
)

// tableCopy is the copy of a table with its partitions or children.
type tableCopy struct {
	DumpRestore
	scratch, live *pgx.Conn
	family        []uint32 // the OIDs of those tables; the first is the one that was asked for
	err           error    // the first of the statements in the scratch instance, after which the others do nothing
	leftOut       []string
}

func (c DumpRestore) copyTable(ctx context.Context) (_ string, err error) {
	t := &tableCopy{DumpRestore: c}
	t.scratch, err = c.Connect(ctx, c.Database)
	if err != nil {
		return "", err
	}
	defer t.scratch.Close(ctx)
	t.live, err = c.connectTarget(ctx, c.Database)
	if err != nil {
		return "", err
	}
	defer t.live.Close(ctx)

	if err := t.findFamily(ctx); err != nil {
		return "", err
	}
	name := func() string { return strings.Join(t.query(ctx, "select ($1::oid[])[1]::regclass::text"), "") }
	result := "restored table " + name()
	t.leftOut = t.query(ctx, leftOutSQL)
	t.execute(ctx, t.query(ctx, detachSQL))

	old := name()
	isBeside := t.renameTaken(ctx) && name() != old
	if isBeside {
		result += " as " + name() + ", because its name is taken,"
	}

	rows, _ := t.scratch.Query(ctx, foreignKeysSQL, t.family) // CollectRows returns the error
	keys, err := pgx.CollectRows(rows, pgx.RowToStructByPos[foreignKey])
	for _, k := range keys {
		t.execute(ctx, []string{k.alter("drop")})
	}
	tables := t.query(ctx, "select unnest($1::oid[])::regclass::text")
	if err := cmp.Or(t.err, err); err != nil {
		return "", err
	}

	var size, count int64
	err = t.scratch.QueryRow(ctx, "select (select sum(pg_total_relation_size(oid))::bigint from unnest($1::oid[]) oid), "+
		"count(*) from "+tables[0], t.family).Scan(&size, &count)
	if err != nil {
		return "", err
	}
	if err := c.CheckSpace(size); err != nil {
		return "", err
	}

	if err := t.load(ctx); err != nil {
		return "", err
	}
	t.addForeignKeys(ctx, keys)
	_, _ = t.live.Exec(ctx, "analyze "+tables[0]) // or autovacuum does later

	result += fmt.Sprintf(" with %d rows", count)
	if count == 1 {
		result = strings.TrimSuffix(result, "s")
	}
	if len(tables) > 1 {
		result += fmt.Sprintf(", including those of %.200s", strings.Join(tables[1:], ", "))
	}
	if isBeside && len(keys) > 0 {
		result += "; its foreign keys act on the tables that they refer to, so drop it when you are done"
	}
	if len(t.leftOut) > 0 {
		result += fmt.Sprintf("; left out: %.700s", strings.Join(t.leftOut, ", "))
	}
	return result, nil
}

// query returns the only column of a statement in the scratch instance, in which $1 is the family.
func (t *tableCopy) query(ctx context.Context, sql string) (values []string) {
	if t.err == nil {
		values, t.err = column(ctx, t.scratch, sql, t.family)
	}
	return values
}

func (t *tableCopy) execute(ctx context.Context, statements []string) {
	for i := 0; i < len(statements) && t.err == nil; i++ {
		_, t.err = t.scratch.Exec(ctx, statements[i])
	}
}

func (t *tableCopy) findFamily(ctx context.Context) error {
	err := t.scratch.QueryRow(ctx, `with recursive family (oid, depth) as (
			select c.oid, 0 from pg_class c join pg_namespace n on n.oid = relnamespace, parse_ident($1) name
				where relkind in ('r', 'p') and name in (array[nspname::text, relname::text],
					case when nspname = 'public' then array[relname::text] end)
			union select inhrelid, depth + 1 from pg_inherits join family on inhparent = oid)
		select array(select oid from family group by oid order by min(depth), oid)`, t.Table).Scan(&t.family)
	if err == nil && len(t.family) == 0 {
		return fmt.Errorf("database %s had no table %s at the target; pgctl changes shows the names of that time",
			t.Database, t.Table)
	}
	return err
}

// leftOutSQL describes what depends on the family but is not dumped with it, and what it loses otherwise.
const leftOutSQL = `select pg_describe_object(classid, objid, 0) from pg_depend
	where refclassid = 'pg_class'::regclass and refobjid = any ($1) and (
		classid in ('pg_statistic_ext'::regclass, 'pg_publication_rel'::regclass, 'pg_proc'::regclass) or
		classid = 'pg_constraint'::regclass and objid in (select oid from pg_constraint
			where contype = 'f' and conparentid = 0 and conrelid <> all ($1)))
	union select pg_describe_object('pg_class'::regclass, ev_class, 0) from pg_depend join pg_rewrite r on r.oid = objid
		where classid = 'pg_rewrite'::regclass and refclassid = 'pg_class'::regclass and refobjid = any ($1)
		and ev_class <> all ($1)
	union select concat_ws(' ', 'its place in', inhparent::regclass, pg_get_expr(relpartbound, oid))
		from pg_inherits join pg_class on oid = inhrelid where inhrelid = any ($1) and inhparent <> all ($1)
	union select format('the rows of %s, which is unlogged', oid::regclass) from pg_class
		where oid = any ($1) and relpersistence = 'u'
	order by 1`

// detachSQL returns the statements that keep the rows from appearing in a parent that the cluster has.
const detachSQL = `select format(case when relispartition then 'alter table %s detach partition %s'
		else 'alter table %2$s no inherit %1$s' end, inhparent::regclass, inhrelid::regclass)
	from pg_inherits join pg_class on oid = inhrelid where inhrelid = any ($1) and inhparent <> all ($1)`

// renameTaken renames those tables, indexes and owned sequences whose names are taken in the cluster. It reports
// whether it has succeeded.
func (t *tableCopy) renameTaken(ctx context.Context) bool {
	const namesSQL = `select relname::text from pg_class where relnamespace = to_regnamespace($1)
		union select typname from pg_type where typnamespace = to_regnamespace($1)`
	rows, _ := t.scratch.Query(ctx, `select nspname, relname from pg_class c join pg_namespace n on n.oid = relnamespace
		where c.oid = any ($1) or c.oid in (select indexrelid from pg_index where indrelid = any ($1))
		or relkind = 'S' and c.oid in (select objid from pg_depend where classid = 'pg_class'::regclass
			and refclassid = 'pg_class'::regclass and refobjid = any ($1) and deptype in ('a', 'i'))
		order by c.oid`, t.family) // CollectRows returns the error
	relations, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct{ Schema, Name string }])

	inCluster := map[string][]string{}
	inEither := map[string][]string{}
	for _, r := range relations {
		if inEither[r.Schema] == nil {
			live, liveErr := column(ctx, t.live, namesSQL, session.Quote(r.Schema))
			own, ownErr := column(ctx, t.scratch, namesSQL, session.Quote(r.Schema))
			inCluster[r.Schema] = live
			inEither[r.Schema] = slices.Concat(live, own)
			err = errors.Join(err, liveErr, ownErr)
		}
		if slices.Contains(inCluster[r.Schema], r.Name) {
			next := nameBeside(r.Name, inEither[r.Schema])
			inEither[r.Schema] = append(inEither[r.Schema], next)
			t.execute(ctx, []string{"alter table " + session.Quote(r.Schema, r.Name) + " rename to " + session.Quote(next)})
		}
	}

	t.err = cmp.Or(t.err, err)
	return t.err == nil
}

// load copies the family in one transaction, after creating any schema that is missing.
func (t *tableCopy) load(ctx context.Context) (err error) {
	rows, _ := t.scratch.Query(ctx, `select nspname, pg_get_userbyid(nspowner), relname
		from pg_class c join pg_namespace n on n.oid = relnamespace where c.oid = any ($1)`, t.family)
	tables, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct{ Schema, Owner, Name string }])
	schemas, schemasErr := column(ctx, t.live, "select nspname::text from pg_namespace")
	if err := cmp.Or(err, schemasErr); err != nil {
		return err
	}

	args := []string{"--strict-names"}
	for _, table := range tables {
		args = append(args, "--table", session.Quote(table.Schema, table.Name))
		if slices.Contains(schemas, table.Schema) {
			continue
		}

		create := "create schema " + session.Quote(table.Schema) + " authorization " + session.Quote(table.Owner)
		if _, err := t.live.Exec(ctx, create); err != nil {
			return err
		}
		schemas = append(schemas, table.Schema)
		t.leftOut = append(t.leftOut, "the grants on schema "+table.Schema)
		defer func() {
			if err != nil { // fails unless it is empty
				_, _ = t.live.Exec(ctx, "drop schema "+session.Quote(table.Schema))
			}
		}()
	}

	if err = t.transfer(ctx, t.Database, t.Database, args, []string{"--single-transaction"}); err != nil {
		return fmt.Errorf("failed to copy the table: %w; create what it lacks, or restore its database without --table", err)
	}
	return nil
}

// foreignKey is one from a table of the family. The fields are SQL.
type foreignKey struct {
	Table, Name, Definition string
	Validate                bool // separately; PostgreSQL cannot do that for a partitioned table before 18
}

const foreignKeysSQL = `select conrelid::regclass::text, quote_ident(conname), pg_get_constraintdef(k.oid),
	convalidated and relkind = 'r' from pg_constraint k join pg_class c on c.oid = conrelid
	where contype = 'f' and conparentid = 0 and conrelid = any ($1) order by k.oid`

func (k foreignKey) alter(verb string) string {
	return fmt.Sprint("alter table ", k.Table, " ", verb, " constraint ", k.Name)
}

// addForeignKeys follows the copy, since each key locks the table that it refers to against writes until the commit.
// It also keeps rows that have lost their counterparts from failing the restore.
func (t *tableCopy) addForeignKeys(ctx context.Context, keys []foreignKey) {
	for _, k := range keys {
		what := "foreign key " + k.Name
		add := "set local lock_timeout = '2s'; " + k.alter("add") + " " + k.Definition
		if k.Validate {
			add += " not valid"
		}

		_, err := t.live.Exec(ctx, add)
		if err == nil && k.Validate {
			what = "the validation of " + what
			_, err = t.live.Exec(ctx, k.alter("validate"))
		}
		if err != nil {
			t.leftOut = append(t.leftOut, fmt.Sprintf("%s (%v)", what, err))
		}
	}
}
