package compare

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// Table is a relation that stores rows: an ordinary table, a partition or a populated materialized view.
type Table struct {
	Name     string   // qualified and quoted
	Kind     string   // "table" or "materialized view"
	Columns  []string // quoted, in the order of their names
	Bytes    int64    // as of its last VACUUM or ANALYZE
	Readable bool     // the session sees all rows
}

const (
	permanentSQL = `c.oid >= 16384 and c.relpersistence <> 't'
		and c.relnamespace is distinct from to_regnamespace('information_schema')`
	readableSQL = "coalesce(has_schema_privilege(c.relnamespace, 'usage') and has_table_privilege(c.oid, 'select'), false)"
)

// ReadTables lists all tables of the session's database, smallest first, or returns the error of its query.
func ReadTables(ctx context.Context, conn *pgx.Conn) ([]Table, error) {
	return session.Structs[Table](ctx, conn, `select format('%s.%I', c.relnamespace::regnamespace, c.relname),
			case c.relkind when 'm' then 'materialized view' else 'table' end,
			array(select quote_ident(attname) from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
				order by attname),
			(c.relpages::bigint + coalesce(toast.relpages, 0)) * current_setting('block_size')::int,
			`+readableSQL+` and not row_security_active(c.oid)
		from pg_class c left join pg_class toast on toast.oid = c.reltoastrelid
		where c.relkind in ('r', 'm') and c.relispopulated and `+permanentSQL+` order by 4, 1`)
}

// CommonTables returns the tables of a that b has too, with the columns that both have. Catalogs reports the rest.
func CommonTables(a, b []Table) (common []Table) {
	others := map[string]Table{}
	for _, t := range b {
		others[t.Name] = t
	}

	for _, t := range a {
		other, found := others[t.Name]
		if !found {
			continue
		}
		isMissing := func(column string) bool { return !slices.Contains(other.Columns, column) }
		t.Columns = slices.DeleteFunc(slices.Clone(t.Columns), isMissing)
		t.Readable = t.Readable && other.Readable
		common = append(common, t)
	}
	return common
}

// Digest sums up the rows of a table, whatever their order.
type Digest struct {
	Rows int64
	// Checksum is the sum of the hashes of the rows as text, modulo 2^63. The hash is that of hash partitions, which is
	// the same in all versions. It depends on the database's encoding and the server's byte order.
	Checksum int64
}

// String returns a text such as "3 rows with checksum 7f3a".
func (d Digest) String() string {
	if d.Checksum == 0 {
		return fmt.Sprint(d.Rows, " rows")
	}
	return fmt.Sprintf("%d rows with checksum %x", d.Rows, d.Checksum)
}

// checksumSQL returns the aggregate for Digest.Checksum.
func checksumSQL(text string) string {
	return `coalesce(mod(sum(hashtextextended(` + text + ` collate "C", 0) & 9223372036854775807), 9223372036854775808),
		0)::bigint`
}

// Digest reads all rows of t, without those of its children, or returns the error of its query. The server sends none.
// The query runs code of the table's owner, so the session must have no more rights than that role.
func (t Table) Digest(ctx context.Context, conn *pgx.Conn) (d Digest, err error) {
	err = conn.QueryRow(ctx, t.DigestSQL()).Scan(&d.Rows, &d.Checksum)
	return d, err
}

// DigestSQL returns the query of Digest, for a caller that runs it as another role.
func (t Table) DigestSQL() string {
	return "select count(*), " + checksumSQL("row("+strings.Join(t.Columns, ", ")+")::text") + " from only " + t.Name
}

// Count is like Digest without the checksum.
func (t Table) Count(ctx context.Context, conn *pgx.Conn) (d Digest, err error) {
	err = conn.QueryRow(ctx, "select count(*) from only "+t.Name).Scan(&d.Rows)
	return d, err
}

// CountsSQL returns a query for a Digest of some tables, whose checksum covers only the number of rows in each.
func CountsSQL(tables []string) string {
	counts := make([]string, len(tables))
	for n, table := range tables {
		counts[n] = fmt.Sprintf("select %d, count(*) from only %s", n, table)
	}
	return "select sum(count)::bigint, " + checksumSQL("row(n, count)::text") +
		" from (" + strings.Join(counts, " union all ") + ") counts (n, count)"
}

// Difference describes two digests of t.
func (t Table) Difference(database string, a, b Digest) model.Difference {
	return model.Difference{
		Database: database, Kind: t.Kind, Object: Unquote(t.Name), Property: model.Rows, A: a.String(), B: b.String(),
	}
}

// Sequences maps the quoted names of sequences to their states, which are the further arguments of setval.
type Sequences map[string]string

// sequence has the state of one that has been used, and otherwise the query that finds it.
type sequence struct{ Name, State, Query string }

// sequencesSQL has the fields of sequence. Before PostgreSQL 18, the next value of one that is unused or restarted can
// only be read by its name, which may have passed to another relation. The query then fails before it can run the code
// of that: a view has no tableoid, and the division is done before the indexes of a table are looked at.
const sequencesSQL = `select c.oid::regclass::text, coalesce(pg_sequence_last_value(c.oid)::text || ', true', ''),
		format($$select %L, concat(last_value, ', ', is_called::text), '' from $$, c.oid::regclass) ||
		case when current_setting('server_version_num')::int >= 180000 then format('pg_get_sequence_data(%s::oid)', c.oid)
			else format('%s where tableoid = %s::oid and 1 / (%1$L::regclass::oid = %2$s::oid)::int = 1',
				c.oid::regclass, c.oid) end
	from pg_class c where c.oid = any ($1::oid[])`

// sequenceBatch is how many sequences one query reads. Each stays locked until its transaction ends, and the table of
// locks is shared with the application.
const sequenceBatch = 100

// ReadSequences returns all sequences that the session may read, or the error of a query.
func ReadSequences(ctx context.Context, conn *pgx.Conn) (Sequences, error) {
	oids, err := session.Column[uint32](ctx, conn,
		"select c.oid from pg_class c where c.relkind = 'S' and "+permanentSQL+" and "+readableSQL)
	if err != nil {
		return nil, err
	}

	states := Sequences{}
	var queries []string
	for batch := range slices.Chunk(oids, sequenceBatch) {
		all, err := session.Structs[sequence](ctx, conn, sequencesSQL, batch)
		if err != nil {
			return nil, err
		}
		for _, s := range all {
			states[s.Name] = s.State
			if s.State == "" {
				queries = append(queries, s.Query)
			}
		}
	}

	for batch := range slices.Chunk(queries, sequenceBatch) {
		all, err := session.Structs[sequence](ctx, conn, strings.Join(batch, " union all "))
		if err != nil {
			return nil, err
		}
		for _, s := range all {
			states[s.Name] = s.State
		}
	}
	return states, nil
}

// Differences compares the sequences that both sides have.
func (s Sequences) Differences(database string, b Sequences) (all []model.Difference) {
	describe := strings.NewReplacer(", true", "", ", false", " (not used yet)").Replace
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if other, found := b[name]; found && other != s[name] {
			all = append(all, model.Difference{
				Database: database, Kind: "sequence", Object: Unquote(name), Property: "value",
				A: describe(s[name]), B: describe(other),
			})
		}
	}
	return all
}

// LargeObjects maps the OIDs of large objects to checksums of their bytes, owners, privileges and comments.
type LargeObjects map[uint32]int64

// ListLargeObjects returns the OIDs of all large objects in ascending order, or the error of a query.
func ListLargeObjects(ctx context.Context, conn *pgx.Conn) (all []uint32, err error) {
	const limit = 100_000 // keeps a response small
	for after := uint32(0); ; after = all[len(all)-1] {
		var batch []uint32
		err := conn.QueryRow(ctx, `select array(select oid from pg_largeobject_metadata where oid > $1::oid
			order by oid limit $2::int)`, after, limit).Scan(&batch)
		all = append(all, batch...)
		if err != nil || len(batch) < limit {
			return all, err
		}
	}
}

// ReadLargeObjects reads those of the given large objects that exist. It fails if the session may not read one.
func ReadLargeObjects(ctx context.Context, conn *pgx.Conn, oids []uint32) (LargeObjects, error) {
	const piece = "1048576" // bytes; only a superuser may read pg_largeobject
	sql := `select m.oid, hashtextextended(concat(lomowner::regrole, obj_description(m.oid, 'pg_largeobject'),
			` + sortedSQL(privilegesSQL("coalesce(lomacl, acldefault('L', lomowner))")) + `,
			(with recursive pieces (next, hash, more) as (select 0::bigint, ''::bytea, true union all
				select next + ` + piece + `, sha256(hash || data), length(data) = ` + piece + `
				from pieces, lo_get(m.oid, next, ` + piece + `) data where more)
			select hash from pieces where not more)) collate "C", 0)
		from pg_largeobject_metadata m where oid = any ($1::oid[])`

	all := LargeObjects{}
	for batch := range slices.Chunk(oids, 1000) {
		var oid uint32
		var checksum int64
		rows, _ := conn.Query(ctx, sql, batch) // ForEachRow returns the error
		_, err := pgx.ForEachRow(rows, []any{&oid, &checksum}, func() error {
			all[oid] = checksum
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Unequal returns the OIDs of the objects that differ or that only one side has, in ascending order.
func (l LargeObjects) Unequal(other LargeObjects) (oids []uint32) {
	for oid, checksum := range l {
		if theirs, found := other[oid]; !found || theirs != checksum {
			oids = append(oids, oid)
		}
	}
	for oid := range other {
		if _, found := l[oid]; !found {
			oids = append(oids, oid)
		}
	}
	slices.Sort(oids)
	return oids
}
