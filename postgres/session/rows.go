package session

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/jackc/pgx/v5"
)

// The functions of this file reach a table through a temporary view. PostgreSQL checks privileges and row security for
// the owner of a view, but runs functions as its user. So confined code gets no further rights, and no row is hidden.

// batchBytes bounds the temporary table through which an owner gets its rows.
const batchBytes = 16 << 20

// plainTypeSQL is true if the type atttypid cannot have a user's domain within it.
const plainTypeSQL = `(select t.oid < 16384 or coalesce(element.typtype, t.typtype) in ('b', 'e')
	from pg_type t left join pg_type element on element.oid = t.typelem where t.oid = atttypid)`

// Load describes rows in the text format of COPY, and the table that gets them.
type Load struct {
	Table   string   // qualified and quoted
	Columns []string // quoted
	Options string   // of COPY, without parentheses; not empty
	Freeze  bool     // the transaction has truncated the table
	// AsOwner runs SQL with the rights of the table's owner. It is nil if that is no lesser role.
	AsOwner func(sql string) error
}

// Target returns the table and its columns, as COPY and INSERT name them.
func (l Load) Target() string {
	if len(l.Columns) == 0 {
		return l.Table
	}
	return l.Table + " (" + strings.Join(l.Columns, ", ") + ")"
}

// LoadRows adds rows to a table. If that can run its owner's code, they go through l.AsOwner, which takes about twice
// as long as COPY. It needs an open transaction, and returns the error of a statement or of the reader.
func (c Privileged) LoadRows(ctx context.Context, l Load, rows io.Reader) error {
	if l.AsOwner != nil {
		var hasCode bool
		err := c.QueryRow(ctx, "select relkind <> 'r' or "+HasCodeSQL("$2::text[]")+
			" from pg_class c where oid = $1::text::regclass", l.Table, append([]string{}, l.Columns...)).Scan(&hasCode)
		if err != nil {
			return err
		}
		if hasCode {
			return c.insertRows(ctx, l, bufio.NewReader(rows))
		}
	}

	_, err := c.PgConn().CopyFrom(ctx, rows,
		fmt.Sprintf("copy %s from stdin (%s, freeze %t)", l.Target(), l.Options, l.Freeze))
	return err
}

// insertRows passes rows through a temporary table, because RunAs cannot run COPY FROM STDIN.
func (c Privileged) insertRows(ctx context.Context, l Load, rows *bufio.Reader) error {
	var declarations, values string
	err := c.QueryRow(ctx, `select
			coalesce(string_agg(name || ' ' || case when `+plainTypeSQL+` then type else 'text' end, ', ' order by n), ''),
			coalesce(string_agg(name || '::' || type, ', ' order by n), '')
		from unnest($2::text[]) with ordinality c (name, n), pg_attribute, format_type(atttypid, atttypmod) type
		where attrelid = to_regclass($1) and quote_ident(attname) = name`, l.Table, l.Columns).Scan(&declarations, &values)
	if err != nil {
		return err
	}
	err = c.Run(ctx, fmt.Sprintf(`create temporary table pgctl_rows (%s);
		create temporary view pgctl_values as select %s from pg_temp.pgctl_rows;
		create temporary view pgctl_target as select %s from only %s;
		grant select on pg_temp.pgctl_values to public; grant insert on pg_temp.pgctl_target to public`,
		declarations, values, strings.Join(l.Columns, ", "), l.Table))
	if err != nil {
		return err
	}

	target := "pg_temp.pgctl_target"
	if len(l.Columns) == 0 { // such a view takes no rows
		target = l.Table
	}
	for {
		tag, err := c.PgConn().CopyFrom(ctx, &batch{rows: rows, left: batchBytes},
			"copy pg_temp.pgctl_rows from stdin ("+l.Options+")")
		if err != nil {
			return err
		}
		if tag.RowsAffected() == 0 {
			return c.Run(ctx, "drop view pg_temp.pgctl_target, pg_temp.pgctl_values; drop table pg_temp.pgctl_rows")
		}

		if err := l.AsOwner("insert into " + target + " overriding system value table pg_temp.pgctl_values"); err != nil {
			return err
		}
		if err := c.Run(ctx, "truncate pg_temp.pgctl_rows"); err != nil {
			return err
		}
	}
}

// batch reads a number of bytes, and then up to the end of the line.
type batch struct {
	rows  *bufio.Reader
	left  int
	ended bool
}

func (b *batch) Read(into []byte) (n int, err error) {
	for ; n < len(into); n++ {
		if b.ended {
			return n, io.EOF
		}
		into[n], err = b.rows.ReadByte()
		if err != nil {
			return n, err
		}
		b.left--
		b.ended = b.left <= 0 && into[n] == '\n'
	}
	return n, nil
}

// DeleteRows deletes all rows of a table, without those of its children, and runs any code as the given role. It needs
// an open transaction.
func (c Privileged) DeleteRows(ctx context.Context, r Role, table string) error {
	if !r.Lesser {
		return c.Run(ctx, "delete from only "+table)
	}

	create := "create temporary view pgctl_target as select from only " + table +
		"; grant delete on pg_temp.pgctl_target to public"
	return c.between(ctx, create, "drop view pg_temp.pgctl_target", func() error {
		return c.RunAs(ctx, r, "delete from pg_temp.pgctl_target")
	})
}

// CopyView writes the rows of the materialized view l.Table. It ignores l.Freeze and l.AsOwner.
//
// Before PostgreSQL 18, only a query can read one, and planning that runs the code in its indexes. So its owner puts
// the rows into a temporary table, which takes as much room as a refresh.
func (c Privileged) CopyView(ctx context.Context, l Load, w io.Writer) error {
	author, err := c.AuthorOf(ctx, l.Table)
	if err != nil {
		return err
	}
	copyTo := func(source string) error {
		_, err := c.PgConn().CopyTo(ctx, w, "copy "+source+" to stdout ("+l.Options+")")
		return err
	}
	query := "select " + strings.Join(l.Columns, ", ") + " from " + l.Table
	if !author.Lesser {
		return copyTo("(" + query + ")")
	}

	create := "create temporary view pgctl_values as " + query + `;
		create temporary table pgctl_rows (like pg_temp.pgctl_values);
		grant select on pg_temp.pgctl_values to public; grant insert on pg_temp.pgctl_rows to public`
	return c.Atomically(ctx, func() error {
		return c.between(ctx, create, "drop view pg_temp.pgctl_values; drop table pg_temp.pgctl_rows", func() error {
			if err := c.RunAs(ctx, author, "insert into pg_temp.pgctl_rows table pg_temp.pgctl_values"); err != nil {
				return err
			}
			return copyTo("pg_temp.pgctl_rows")
		})
	})
}

// PrepareSummary does beforehand what the first [Privileged.Summarize] for a table of that role would have to.
func (c Privileged) PrepareSummary(ctx context.Context, r Role) error {
	if !r.Lesser {
		return nil
	}

	sql := c.unflushed() + `create temporary table if not exists pgctl_result (a bigint, b bigint);
		grant insert on pg_temp.pgctl_result to public`
	return c.Atomically(ctx, func() error {
		if err := c.Run(ctx, sql); err != nil {
			return err
		}
		return c.prepareConfinement(ctx, r)
	})
}

// unflushed returns a statement that spares a new transaction the wait for disks and standbys, or "" if one is open.
func (c Privileged) unflushed() string {
	if c.InTransaction() {
		return ""
	}
	return "set local synchronous_commit = off;"
}

// ErrSeveralAuthors means that no single role can run a query of some relations.
var ErrSeveralAuthors = errors.New("the relations have the code of several roles")

// summaryAuthorSQL returns the role of AuthorSQL for the relations $1; whether all have that one; whether the session
// is prepared for it; and whether it sees all rows without help.
const summaryAuthorSQL = `select r.*, count(*) over () = 1,
		` + hasConfinementSQL + ` and to_regclass('pg_temp.pgctl_result') is not null,
		bool_and(relowner = r.oid and not relforcerowsecurity and has_table_privilege(r.oid, c.oid, 'select')
			and has_schema_privilege(r.oid, relnamespace, 'usage'))
	from unnest($1::text[]) relation, lateral (select oid, relowner, relnamespace, relforcerowsecurity from pg_class
			where oid = relation::regclass offset 0) c,
		lateral (select ` + roleSQL + ` from pg_roles where oid = ` + AuthorSQL + ` offset 0) r (oid)
	group by 1, 2, 3, 4`

// Summarize returns the result of a query that reads some relations and has one row of two integers. Their role of
// [AuthorSQL] runs it, and sees all rows that the session does, whatever its own privileges and policies are. If they
// have several, it returns ErrSeveralAuthors. It takes no lock that holds up writes. An open transaction must not be
// read-only.
func (c Privileged) Summarize(ctx context.Context, query string, relations ...string) (a, b int64, err error) {
	var author Role
	var single, prepared, seesAll bool
	err = c.QueryRow(ctx, summaryAuthorSQL, relations).Scan(append(author.fields(), &single, &prepared, &seesAll)...)
	if err != nil {
		return 0, 0, err
	}
	if !single {
		return 0, 0, ErrSeveralAuthors
	}
	if !author.Lesser {
		err = c.QueryRow(ctx, query).Scan(&a, &b)
		return a, b, err
	}
	if !prepared {
		if err := c.PrepareSummary(ctx, author); err != nil {
			return 0, 0, err
		}
	}

	var before, after string
	if !seesAll {
		before = "create temporary view pgctl_summary (a, b) as " + query +
			"; grant select on pg_temp.pgctl_summary to public;"
		after = "drop view pg_temp.pgctl_summary;"
		query = "table pg_temp.pgctl_summary"
	}
	// Unlike INSERT, EXECUTE can use parallel workers.
	store := "do " + Literal("declare a bigint; b bigint; begin execute "+Literal(query)+" into a, b; "+
		"insert into pg_temp.pgctl_result values (a, b); end")
	err = c.scanLast(ctx, c.unflushed()+before+confined(author, store)+after+
		"delete from pg_temp.pgctl_result returning a, b", &a, &b)
	return a, b, err
}

// scanLast runs statements in one transaction and round trip. The last must return a single row.
func (c Privileged) scanLast(ctx context.Context, sql string, dest ...any) error {
	results, err := c.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil {
		return err
	}
	if len(results) == 0 || len(results[len(results)-1].Rows) != 1 {
		return errors.New("the query has not returned a single row")
	}

	last := results[len(results)-1]
	return pgx.ScanRow(c.TypeMap(), last.FieldDescriptions, last.Rows[0], dest...)
}
