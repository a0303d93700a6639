package objectcopy

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/postgres/session"
)

// batchBytes bounds the temporary table through which an owner gets its rows.
const batchBytes = 16 << 20

// plainTypeSQL is true if the type atttypid cannot have a user's domain within it.
const plainTypeSQL = `(select t.oid < 16384 or coalesce(element.typtype, t.typtype) in ('b', 'e')
	from pg_type t left join pg_type element on element.oid = t.typelem where t.oid = atttypid)`

// evaluatesSQL tells whether a COPY into the columns $2 of the table $1 evaluates any expression.
const evaluatesSQL = `select relchecks > 0 or relhasindex or relhastriggers
		or exists (select from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
			and (quote_ident(attname) <> all ($2) or not ` + plainTypeSQL + `))
		or exists (select from pg_partition_ancestors(c.oid) join pg_partitioned_table on partrelid = relid
			where partexprs is not null)
		or relkind <> 'r'
	from pg_class c where oid = $1::text::regclass`

// copyRows fills a table with the rows that it has in the scratch instance. asOwner runs SQL as its owner.
func (c *copier) copyRows(ctx context.Context, table string, owner session.Role, asOwner func(sql string) error) error {
	columns, err := c.scratch.Column(ctx, `select quote_ident(attname) from pg_attribute
		where attrelid = to_regclass($1) and attnum > 0 and not attisdropped and attgenerated = '' order by attnum`, table)
	if err != nil {
		return err
	}
	var evaluates bool
	if err := c.live.QueryRow(ctx, evaluatesSQL, table, columns).Scan(&evaluates); err != nil {
		return err
	}

	rows, writer := io.Pipe()
	var reading sync.WaitGroup
	var readErr error
	reading.Go(func() {
		buffered := bufio.NewWriterSize(writer, 64<<10) // or each row would be a message
		_, readErr = c.scratch.PgConn().CopyTo(ctx, buffered, c.copySQL(withColumns(table, columns), "to stdout"))
		_ = writer.CloseWithError(cmp.Or(readErr, buffered.Flush()))
	})

	if evaluates && !owner.Superuser {
		err = c.insertRows(ctx, table, columns, bufio.NewReader(rows), asOwner)
	} else {
		_, err = c.live.PgConn().CopyFrom(ctx, rows, c.copySQL(withColumns(table, columns), "from stdin"))
	}
	if _, refused := refusal(err); refused {
		_, _ = io.Copy(io.Discard, rows) // a write that fails would end the session
	}
	_ = rows.CloseWithError(err)
	reading.Wait()
	return cmp.Or(readErr, err)
}

func withColumns(table string, columns []string) string {
	if len(columns) == 0 {
		return table
	}
	return table + " (" + strings.Join(columns, ", ") + ")"
}

// copySQL uses the encoding of the database, since not every character has an equivalent in UTF-8.
func (c *copier) copySQL(table, direction string) string {
	encoding := c.scratch.PgConn().ParameterStatus("server_encoding")
	return "copy " + table + " " + direction + " (encoding " + session.Literal(encoding) + ")"
}

// insertRows passes rows through a temporary table, because runAs cannot run COPY FROM STDIN.
func (c *copier) insertRows(
	ctx context.Context, table string, columns []string, rows *bufio.Reader, asOwner func(sql string) error,
) error {
	const buffer = "pg_temp.pgctl_rows"
	var declarations, values string
	err := c.live.QueryRow(ctx, `select
			coalesce(string_agg(name || ' ' || case when `+plainTypeSQL+` then type else 'text' end, ', ' order by n), ''),
			coalesce(string_agg(name || '::' || type, ', ' order by n), '')
		from unnest($2::text[]) with ordinality c (name, n), pg_attribute, format_type(atttypid, atttypmod) type
		where attrelid = to_regclass($1) and quote_ident(attname) = name`, table, columns).Scan(&declarations, &values)
	if err != nil {
		return err
	}
	create := fmt.Sprintf("create table %s (%s); grant select on %[1]s to public", buffer, declarations)
	if err := c.live.Run(ctx, create); err != nil {
		return err
	}

	insert := "insert into " + withColumns(table, columns) +
		" overriding system value select " + values + " from " + buffer
	for {
		tag, err := c.live.PgConn().CopyFrom(ctx, &batch{rows: rows, left: batchBytes}, c.copySQL(buffer, "from stdin"))
		if err != nil {
			return err
		}
		if tag.RowsAffected() == 0 {
			return c.live.Run(ctx, "drop table "+buffer)
		}

		if err := asOwner(insert); err != nil {
			return err
		}
		if err := c.live.Run(ctx, "truncate "+buffer); err != nil {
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
