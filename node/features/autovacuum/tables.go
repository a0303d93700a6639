package autovacuum

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

// tablesSQL lists the next tables after the OID $1, and locks none. $2 is the time of the loss. As in autovacuum, a
// TOAST table without options has those of its owner, and a partitioned table is left to its partitions.
const tablesSQL = `select c.oid::bigint, c.oid::regclass::text, coalesce(pg_relation_filepath(c.oid), ''),
	c.oid < 16384, analyzable, (select true from pg_statistic where starelid = c.oid limit 1) is not null,
	greatest(pg_stat_get_last_analyze_time(c.oid), pg_stat_get_last_autoanalyze_time(c.oid), '-infinity') > $2,
	greatest(pg_stat_get_last_vacuum_time(c.oid), pg_stat_get_last_autovacuum_time(c.oid), '-infinity') > $2,
	greatest(c.reltuples / nullif(c.relpages, 0), 0),
	coalesce(o.threshold, current_setting(prefix || 'threshold'))::float8,
	coalesce(o.scale, current_setting(prefix || 'scale_factor'))::float8
from pg_class c,
	lateral (select c.relkind <> 't' and c.oid <> 'pg_statistic'::regclass analyzable) a,
	lateral (select 'autovacuum_vacuum_' || case when analyzable then 'insert_' else '' end prefix) p,
	lateral (select max(option_value) filter (where option_name = 'autovacuum_enabled') enabled,
		max(option_value) filter (where option_name = prefix || 'threshold') threshold,
		max(option_value) filter (where option_name = prefix || 'scale_factor') scale
		from pg_options_to_table(coalesce(c.reloptions, (
			select m.reloptions from pg_depend d join pg_class m on m.oid = d.refobjid
			where c.relkind = 't' and d.classid = 'pg_class'::regclass and d.objid = c.oid and m.reltoastrelid = c.oid
			limit 1)))) o
where c.oid > $1::bigint::oid and c.relkind in ('r', 'm', 't') and c.relpersistence = 'p'
	and coalesce(o.enabled::bool, true)
order by c.oid limit 200`

// listTables returns the next few tables after an OID, without their visibility.
func listTables(ctx context.Context, conn *pgx.Conn, after int64, loss time.Time) ([]table, error) {
	rows, _ := conn.Query(ctx, tablesSQL, pgx.QueryExecModeExec, after, loss) // rows has the error
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (t table, err error) {
		err = row.Scan(&t.oid, &t.name, &t.path, &t.catalog, &t.analyzable, &t.hasStatistics, &t.analyzed, &t.vacuumed,
			&t.rowsPerPage, &t.threshold, &t.scaleFactor)
		return t, err
	})
}

// The visibility map has two bits for each page, of which the lower is all-visible.
const (
	maxPages        = 1 << 32
	pagesPerMapByte = 4
	pagesPerMapPage = (pgdata.PageSize - pgdata.PageHeaderSize) * pagesPerMapByte
)

// readVisibility reads 32 kB for each GB of the table at path. It needs no lock and no extension. A table that has been
// dropped meanwhile has no pages.
func readVisibility(files userfs.Files, path string, loss time.Time) (visibility, error) {
	pages, err := countPages(files, path)
	v := visibility{pages: pages, changed: pages, appended: pages}
	if err != nil || pages == 0 {
		return v, err
	}

	file, err := files.Open(pgdata.SegmentPath(path, pgdata.VisibilityMap, 0))
	if errors.Is(err, fs.ErrNotExist) { // never vacuumed
		return v, nil
	}
	if err != nil {
		return v, err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return v, err
	}
	v.mapAge = loss.Sub(info.ModTime())
	err = v.subtractVisible(file)
	return v, err
}

func (v *visibility) subtractVisible(visibilityMap io.Reader) error {
	page := make([]byte, pgdata.PageSize)
	for first := int64(0); first < v.pages; first += pagesPerMapPage {
		_, err := io.ReadFull(visibilityMap, page)
		if errors.Is(err, io.EOF) { // only VACUUM extends the map
			return nil
		}
		if err != nil {
			return err
		}

		for n := range min(pagesPerMapPage, v.pages-first) {
			bits := page[pgdata.PageHeaderSize+n/pagesPerMapByte] >> (n % pagesPerMapByte * 2)
			if bits&1 != 0 {
				v.changed--
				v.appended = v.pages - (first + n + 1)
			}
		}
	}
	return nil
}

func countPages(files userfs.Files, path string) (pages int64, err error) {
	for segment := uint32(0); pages < maxPages; segment++ {
		info, err := files.Stat(pgdata.SegmentPath(path, pgdata.MainFork, segment))
		if errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return 0, err
		}
		if size := info.Size() / pgdata.PageSize; size < pgdata.SegmentPages {
			return pages + size, nil
		}
		pages += pgdata.SegmentPages
	}
	return pages, nil
}
