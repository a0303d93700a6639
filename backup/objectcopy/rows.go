package objectcopy

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"sync"

	"github.com/pgctl/pgctl/postgres/session"
)

// copyRows fills a table with the rows that it has in the scratch instance. asOwner runs SQL as its owner.
func (c *copier) copyRows(ctx context.Context, table string, owner session.Role, asOwner func(sql string) error) error {
	columns, err := c.scratch.Column(ctx, `select quote_ident(attname) from pg_attribute
		where attrelid = to_regclass($1) and attnum > 0 and not attisdropped and attgenerated = '' order by attnum`, table)
	if err != nil {
		return err
	}
	load := session.Load{Table: table, Columns: columns, Options: c.copyOptions()}
	if owner.Lesser {
		load.AsOwner = asOwner
	}

	rows, writer := io.Pipe()
	var reading sync.WaitGroup
	var readErr error
	reading.Go(func() {
		buffered := bufio.NewWriterSize(writer, 64<<10) // or each row would be a message
		_, readErr = c.scratch.PgConn().CopyTo(ctx, buffered, "copy "+load.Target()+" to stdout ("+load.Options+")")
		_ = writer.CloseWithError(cmp.Or(readErr, buffered.Flush()))
	})

	err = c.live.LoadRows(ctx, load, rows)
	if _, refused := refusal(err); refused {
		_, _ = io.Copy(io.Discard, rows) // a write that fails would end the session
	}
	_ = rows.CloseWithError(err)
	reading.Wait()
	return cmp.Or(readErr, err)
}

// copyOptions names the encoding of the database, since not every character has an equivalent in UTF-8.
func (c *copier) copyOptions() string {
	return "encoding " + session.Literal(c.scratch.PgConn().ParameterStatus("server_encoding"))
}
