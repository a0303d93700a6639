package logical

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// nextXIDSQL is above the 64-bit ID of every transaction that has ended. It takes no ID itself.
const nextXIDSQL = "select txid_snapshot_xmax(txid_current_snapshot())"

// LaterXIDEpoch returns the epoch of transaction IDs in which a subscriber of the server must begin. It returns
// model.CodeUnavailable if it reaches no primary.
func LaterXIDEpoch(ctx context.Context, publisher Server) (uint32, error) {
	c, err := publisher.primary(ctx)
	if err != nil {
		return 0, err
	}
	defer c.close()

	next, err := scalar[uint64](ctx, c, nextXIDSQL)
	return epochAfter(next), err
}

// epochAfter returns the first epoch that leaves the publisher two billion transactions until the cutover.
func epochAfter(xid uint64) uint32 {
	const headroom = 1 << 31
	return uint32((xid+headroom)>>32) + 1
}

// compareXIDs returns a difference if To would assign IDs that From has used, and must not.
func (o CutoverOptions) compareXIDs(ctx context.Context, servers pair) (report Report, err error) {
	if !o.AscendingXIDs {
		return report, nil
	}

	to, err := scalar[uint64](ctx, servers.to, nextXIDSQL)
	if err != nil {
		return report, err
	}
	from, err := scalar[uint64](ctx, servers.from, nextXIDSQL)
	if err == nil && to < from {
		report.Differences = []model.Difference{{
			Kind: "counter", Object: "transaction-ids",
			Error: "they would go backwards, since the publisher has overtaken the copy; a new import or upgrade avoids that",
		}}
	}
	return report, err
}

// xidColumnsSQL lists the columns whose types are or contain 64-bit transaction IDs, without inherited ones.
const xidColumnsSQL = `with recursive parts (whole, part) as (
		select oid, greatest(typbasetype, typelem) from pg_type
		union all select reltype, atttypid from pg_class c join pg_attribute on attrelid = c.oid where relkind = 'c'
	), types (oid) as (
		select oid from pg_type where typname in ('xid8', 'pg_snapshot', 'txid_snapshot') and oid < 16384
		union select whole from parts join types on part = types.oid)
	select format('%s/%s.%s.%s', current_database(), nspname, relname, attname)
	from pg_attribute join pg_class c on c.oid = attrelid join pg_namespace n on n.oid = relnamespace
	where atttypid in (select oid from types) and relkind in ('r', 'p', 'm') and relpersistence <> 't' and attinhcount = 0
	order by 1`

// xidNotes names the columns of the database that hold transaction IDs, a few in each note.
func (c *client) xidNotes(ctx context.Context) (notes []string, err error) {
	const perNote, limit = 4, 40
	names, err := column(ctx, c, xidColumnsSQL)
	if len(names) > limit {
		names = append(names[:limit-1], fmt.Sprint(len(names)-limit+1, " more"))
	}

	for few := range slices.Chunk(names, perNote) {
		notes = append(notes, "these columns hold transaction IDs: "+strings.Join(few, ", "))
	}
	return notes, err
}
