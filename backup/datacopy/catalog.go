package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgctl/pgctl/postgres/session"
)

// openTimeout ends the wait for a database that is being moved, or whose catalog is locked.
const openTimeout = 20 * time.Second

// database is a row of pg_database. Two are equal only if the database was not altered in between.
type database struct {
	oid, xmin string
	name      string
	dir       string // in its default tablespace, relative to the data directory
	closed    bool   // it admits no connections
}

// listDatabases returns the databases, without those that an unfinished DROP DATABASE has marked as invalid.
func listDatabases(ctx context.Context, conn *pgconn.PgConn) (all []database, err error) {
	rows, err := query(ctx, conn, `select oid, xmin, datname, datallowconn,
			case when dattablespace = 1663 then 'base' else format('pg_tblspc/%s/PG_%s_%s', dattablespace,
				current_setting('server_version_num')::int / 10000, catalog_version_no) end || '/' || oid
		from pg_database, pg_control_system() where datconnlimit <> -2 order by oid`)
	for _, row := range rows {
		all = append(all, database{oid: row[0], xmin: row[1], name: row[2], closed: row[3] == "f", dir: row[4]})
	}
	return all, err
}

// openDatabase connects a superuser to a database.
func openDatabase(ctx context.Context, conninfo, name string) (*pgconn.PgConn, error) {
	config, err := pgx.ParseConfig(conninfo)
	if err != nil {
		return nil, err
	}
	config.Database = name

	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	conn, err := session.Open(ctx, config, session.Inspection())
	if err != nil {
		return nil, err
	}
	return conn.PgConn(), nil
}

// queryIn is query in a session of its own, which keeps nobody from dropping or copying the database for long.
func queryIn(ctx context.Context, conninfo, name, sql string) ([][]string, error) {
	conn, err := openDatabase(ctx, conninfo, name)
	if err != nil {
		return nil, err
	}
	defer closeConn(conn)
	return query(ctx, conn, sql)
}

// CheckCatalog opens each database of a running PostgreSQL, and describes the files that its catalog names and that are
// missing, or returns "". Of a database that admits no connections, it checks only the directory. conninfo is that of a
// superuser, in the syntax of pgx. Concurrent DDL causes no finding. An error means that some database could not be
// checked for a reason that says nothing about the data.
func CheckCatalog(ctx context.Context, conninfo string) (damage string, unchecked error) {
	shared, err := openDatabase(ctx, conninfo, "postgres")
	if err != nil {
		shared, err = openDatabase(ctx, conninfo, "template1")
	}
	if err != nil {
		return "", err
	}
	defer closeConn(shared)

	all, err := listDatabases(ctx, shared)
	if err != nil {
		return "", err
	}
	for _, db := range all {
		faults, err := db.confirmedFaults(ctx, shared, conninfo)
		switch {
		case len(faults) > 1:
			return fmt.Sprintf("%s, and %d more", faults[0], len(faults)-1), nil
		case len(faults) == 1:
			return faults[0], nil
		case err != nil:
			unchecked = cmp.Or(unchecked, fmt.Errorf("check database %s: %w", db.name, err))
		}
	}
	return "", unchecked
}

// confirmedFaults returns the faults that a second look finds again. PostgreSQL removes a file only after the commit
// that takes it out of the catalog, so a statement that begins after the file was missed no longer asks for it.
func (db database) confirmedFaults(ctx context.Context, shared *pgconn.PgConn, conninfo string) ([]string, error) {
	faults, failure := db.faults(ctx, shared, conninfo)
	if len(faults) == 0 && failure == nil {
		return nil, nil
	}

	if len(faults) > 0 {
		var again []string
		again, failure = db.faults(ctx, shared, conninfo)
		faults = slices.DeleteFunc(faults, func(fault string) bool { return !slices.Contains(again, fault) })
	}

	now, err := listDatabases(ctx, shared)
	if !slices.Contains(now, db) { // it was dropped, moved or closed meanwhile
		return nil, err
	}
	return faults, failure
}

// missingFilesSQL describes the files of permanent relations that must exist and do not. An index or sequence has at
// least one page. Only the last segment of a relation can be lost without a trace. The access methods of extensions,
// whose OIDs begin at 16384, need not use files.
const missingFilesSQL = `with segment as (select pg_size_bytes(current_setting('segment_size')) bytes,
		(select setting::int from pg_settings where name = 'segment_size') pages)
	select format('%s of %s in database %I is %s', file, c.oid::regclass, current_database(), fault)
	from segment, pg_class c, pg_relation_filepath(c.oid) path, pg_stat_file(path, true) first, lateral (
		select path, 'missing' where first.size is null
		union all
		select path, 'empty' where first.size = 0
			and (relkind = 'S' or c.oid in (select indexrelid from pg_index where indisvalid))
		union all
		select path || '.' || n, 'missing'
		from generate_series(1, case when first.size = bytes then relpages / pages + 1 else 0 end) n
		where (pg_stat_file(path || '.' || n, true)).size is null and (pg_stat_file(path || '.' || n + 1, true)).size > 0
	) found (file, fault)
	where relpersistence = 'p' and relam < 16384 and path is not null order by 1 limit 1000`

// faults describes what the database lacks at the moment.
func (db database) faults(ctx context.Context, shared *pgconn.PgConn, conninfo string) (faults []string, err error) {
	rows, err := query(ctx, shared, fmt.Sprintf(`select format('%%s of database %%I is missing', file, %s::text)
		from unnest(array['PG_VERSION', 'pg_filenode.map']) name, concat(%s::text, '/', name) file
		where (pg_stat_file(file, true)).size is null`, session.Literal(db.name), session.Literal(db.dir)))
	if err == nil && len(rows) == 0 && !db.closed {
		rows, err = queryIn(ctx, conninfo, db.name, missingFilesSQL)
	}

	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok && showsDamage(pgErr) {
		return []string{fmt.Sprintf("database %s cannot be read: %.200s", db.name, pgErr.Message)}, nil
	}
	for _, row := range rows {
		faults = append(faults, row[0])
	}
	return faults, err
}

var lostCatalogRow = regexp.MustCompile(`catalog is missing|cache lookup failed|critical system index|pg_class tuple`)

// showsDamage tells the errors that damaged data causes from those of the host, such as a missing locale.
func showsDamage(err *pgconn.PgError) bool {
	switch err.Code {
	case "XX001", "XX002", "58P01": // data_corrupted, index_corrupted, undefined_file
		return true
	case "XX000": // internal_error
		return lostCatalogRow.MatchString(err.Message)
	default:
		return false
	}
}
