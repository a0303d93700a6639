package logical

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/session"
)

// replication is which changes of a table are published. Publishing updates or deletes of a table without a replica
// identity would make them fail.
type replication string

const (
	allChanges    replication = "all"
	onlyInserts   replication = "inserts"   // a row that is never deleted can conflict with no other
	onlyTruncates replication = "truncates" // or that of a table which it refers to would fail
	noChanges     replication = "none"
)

// published has the operations of each publication.
var published = map[replication]string{
	allChanges:    "insert, update, delete, truncate",
	onlyInserts:   "insert, truncate",
	onlyTruncates: "truncate",
}

// table is an ordinary table, a leaf partition or a populated materialized view.
type table struct {
	Name        string   // qualified and quoted
	Columns     []string // quoted, without generated ones
	View        bool
	Replication replication // that it allows
	// Extension is the one whose script has created it. Its workers may write to it on both sides, so it is not published.
	// A table that was added to an extension later, such as a queue, counts as an ordinary one.
	Extension string
	SpareKey  string // the quoted name of an index that could be its replica identity, if it lacks one
	Usable    bool   // the role can read all rows and, if it allows that, publish it
	Bytes     int64

	// Definition changes with any DDL that rewrites its values or may keep a change from being applied, even if later DDL
	// has undone that.
	Definition string
	Published  replication // in the link
	Membership string      // changes if it leaves that publication for a moment
}

// stamp stays the same for as long as replication keeps a copy of t current.
func (t table) stamp() string { return shortHash(t.Definition + " " + t.Membership) }

func (t table) whyCarried() string {
	switch {
	case t.View:
		return "is a materialized view"
	case t.Extension != "":
		return "belongs to extension " + t.Extension
	case t.Replication == noChanges:
		return "is unlogged"
	}
	return "has no usable replica identity"
}

// userRelationSQL is true for a relation c that is not temporary, and not PostgreSQL's own.
const userRelationSQL = `c.oid >= 16384 and c.relpersistence <> 't'
	and c.relnamespace is distinct from to_regnamespace('information_schema')`

// exactSQL is true for a column of the type t whose equal values are identical, unlike 1.0 and 1.00.
const exactSQL = `(typtype = 'e' or t.oid = any ('{bool, int2, int4, int8, oid, text, varchar, name, bytea, uuid, date,
		time, timestamp, timestamptz, inet, cidr, macaddr, bit, varbit, money}'::regtype[])
		or t.oid = any ('{numeric, bpchar}'::regtype[]) and atttypmod >= 0)
	and (attcollation < 16384 or (select collisdeterministic from pg_collation where oid = attcollation))`

// tablesSQL lists the tables for the link $1. An identity must not have generated columns, which are not sent. With
// REPLICA IDENTITY FULL and no primary key, the subscriber changes the first row that is equal in every column.
//
// The xmin of a column shows an ALTER TYPE that has rewritten the values without changing the type. VACUUM FULL updates
// a column that was added with a default, so there the OID of the default shows it. The xmin of the row type shows a
// rename that was undone.
const tablesSQL = `select format('%I.%I', n.nspname, c.relname), coalesce(a.columns, '{}'), c.relkind = 'm',
		r.replication, coalesce(e.extname, ''),
		case when r.replication = 'truncates' and c.relreplident = 'd' then coalesce(i.spare, '') else '' end,
		coalesce(has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select')
			and not row_security_active(c.oid) and (r.replication = 'none' or pg_has_role(c.relowner, 'usage')), true),
		(c.relpages::bigint + coalesce(toast.relpages, 0)) * current_setting('block_size')::int,
		hashtextextended(concat_ws(' ', c.oid, c.relreplident, a.versions, (select xmin from pg_type where oid = c.reltype),
			(select sum(oid::bigint) from pg_constraint where conrelid = c.oid and contype in ('c', 'p'))), 0)::text,
		coalesce(m.published, 'none'), coalesce(m.membership, '')
	from pg_class c join pg_namespace n on n.oid = c.relnamespace left join pg_class toast on toast.oid = c.reltoastrelid,
		lateral (select min(extname::text) as extname from pg_depend d join pg_extension e on e.oid = refobjid
			where classid = c.tableoid and objid = c.oid and deptype = 'e'
				and (c.oid = any (extconfig) or age(d.xmin) >= age(e.xmin))) e,
		lateral (select array_agg(quote_ident(attname) order by attnum) filter (where stored and attgenerated = '')
					as columns,
				array_agg(attnum) filter (where stored and attgenerated <> '') as generated,
				array_agg(attnum) filter (where attnotnull) as required, bool_and(` + exactSQL + `) filter (where stored) as exact,
				string_agg(concat(attname, attnotnull, coalesce(d.oid::text, a.xmin::text)), ' ' order by attnum) as versions
			from pg_attribute a left join pg_type t on t.oid = atttypid
				left join pg_attrdef d on adrelid = attrelid and adnum = attnum, lateral (select not attisdropped) s (stored)
			where attrelid = c.oid and attnum > 0) a,
		lateral (select bool_or(usable and indisprimary) as key, bool_or(usable and indisreplident) as identity,
				bool_or(indisunique or indisexclusion) as conflicts,
				quote_ident(min(x.relname::text) filter (where usable and indisunique and indpred is null
					and (indkey::int2[])[0:indnkeyatts - 1] <@ a.required)) as spare
			from pg_index join pg_class x on x.oid = indexrelid, lateral (select indisvalid and indimmediate
				and not indkey::int2[] && coalesce(a.generated, '{}')) u (usable) where indrelid = c.oid) i,
		lateral (select case when c.relpersistence = 'u' or c.relkind = 'm' or e.extname is not null then 'none'
			when c.relreplident = 'd' and i.key or c.relreplident = 'i' and i.identity
				or c.relreplident = 'f' and a.generated is null and (i.key or a.exact) then 'all'
			when i.conflicts then 'truncates' else 'inserts' end) r (replication),
		lateral (select min(substr(pubname, length($1) + 2)) as published, min(concat(m.oid, ' ', p.xmin)) as membership
			from ` + membersSQL + ` where prrelid = c.oid and starts_with(pubname, $1 || '_') and $1 <> '') m
	where c.relkind in ('r', 'm') and c.relispopulated and ` + userRelationSQL

const inExtensionSQL = `exists (select from pg_depend
	where classid = 'pg_class'::regclass and objid = c.oid and deptype = 'e')`

// tables returns them largest first.
func (c *client) tables(ctx context.Context, link string) ([]table, error) {
	return structs[table](ctx, c, tablesSQL+" order by 8 desc, 1", link)
}

// table returns the zero value if there is no such table.
func (c *client) table(ctx context.Context, link, name string) (table, error) {
	found, err := structs[table](ctx, c, tablesSQL+" and c.oid = to_regclass($2)", link, name)
	if len(found) == 0 {
		return table{}, err
	}
	return found[0], nil
}

func namesOf(tables []table, selected func(table) bool) (names []string) {
	for _, t := range tables {
		if selected(t) {
			names = append(names, t.Name)
		}
	}
	return names
}

// definitions has, for each catalog, the columns and rows whose change calls for a new dump. They stay the same through
// VACUUM, ANALYZE, TRUNCATE, REINDEX and a failover. r stands for the relations. See tablesSQL for the use of xmin.
var definitions = [][2]string{
	{
		"oid, relname, relnamespace, relowner, relpersistence, relacl, reloptions, relrowsecurity, relforcerowsecurity, " +
			"relreplident, relpartbound, relispopulated, relam", "r",
	},
	{
		"case when atthasdef then (" + compare.AttributeSQL + " - 'atthasmissing' - 'attmissingval')::text " +
			"else concat_ws(' ', attrelid, attnum, a.xmin) end",
		"pg_attribute a join r on r.oid = attrelid where attnum > 0 and relkind <> 'S'",
	},
	{"t.oid, t.xmin", "pg_type t join r on r.oid = typrelid"},
	{
		"indrelid, c.relname, indkey, indisunique, indisreplident, indclass, indcollation, indoption, indisclustered, " +
			"c.reloptions, " +
			`regexp_replace(concat(indexprs, indpred), ':(location|list_start|list_end) -?\d+', '', 'g')`,
		"pg_index join pg_class c on c.oid = indexrelid where indisvalid and c.relname !~ '_cc(new|old)\\d*$' " +
			"and indrelid in (select oid from r)",
	},
	{
		"oid, conname, convalidated, condeferrable, condeferred",
		"pg_constraint where oid >= 16384 and connamespace not in (table temporary)",
	},
	{"d.oid", "pg_attrdef d join r on r.oid = adrelid"},
	{"t", "pg_sequence t join r on r.oid = seqrelid"},
	{"t", "pg_inherits t join r on r.oid = inhrelid"},
	{"t", "pg_rewrite t join r on r.oid = ev_class"},
	{"t", "pg_policy t join r on r.oid = polrelid"},
	{"t", "pg_statistic_ext t join r on r.oid = stxrelid"},
	{"t.oid, tgname, tgenabled, tgfoid, tgtype, tgattr, tgargs, tgqual", "pg_trigger t join r on r.oid = tgrelid"},
	{"t", "pg_proc t where oid >= 16384 and pronamespace not in (table temporary)"},
	{"t", "pg_type t where oid >= 16384 and typrelid = 0 and typcategory <> 'A' " +
		"and typnamespace not in (table temporary)"},
	{"t", "pg_namespace t where oid not in (table temporary)"},
	{"t", "pg_publication t where not starts_with(pubname, '" + model.LinkPrefix + "')"},
	{
		"m.oid, p.xmin",
		membersSQL + " where not starts_with(pubname, '" + model.LinkPrefix + "')",
	},
	{"subname", "pg_subscription where " + hereSQL + " and not starts_with(subname, '" + model.LinkPrefix + "')"},
	{"t", "pg_enum t"},
	{"t", "pg_extension t"},
	{"t", "pg_default_acl t"},
	{"t", "pg_event_trigger t"},
	{"t", "pg_foreign_server t"},
	{"t", "pg_foreign_table t"},
	{"umid, umoptions", "pg_user_mappings"},
	{"t", "pg_cast t where oid >= 16384"},
	{"t", "pg_operator t where oid >= 16384"},
	{"t", "pg_opclass t where oid >= 16384"},
	{"t", "pg_collation t where oid >= 16384"},
	{"t", "pg_ts_dict t where oid >= 16384"},
	{"t", "pg_ts_config_map t where mapcfg >= 16384"},
	{"t", "pg_ts_config t where oid >= 16384"},
	{"t", "pg_opfamily t where oid >= 16384"},
	{"t", "pg_conversion t where oid >= 16384"},
	{"t", "pg_foreign_data_wrapper t"},
	{"t", "pg_language t"},
	{"t", "pg_transform t"},
	{"t", "pg_seclabel t"},
	{"t", "pg_depend t where classid = 'pg_class'::regclass and objid in (select oid from r)"},
	{
		"objoid, objsubid, xmin", "pg_description where objoid >= 16384 " +
			"and classoid <> all ('{pg_publication, pg_subscription, pg_largeobject}'::regclass[])",
	},
}

const membersSQL = "pg_publication_rel m join pg_publication p on p.oid = prpubid"

// membershipsSQL is a hash of what the link $1 publishes.
const membershipsSQL = `(select sum(hashtextextended(concat(m.oid, ' ', p.xmin), 0))
	from ` + membersSQL + ` where starts_with(pubname, $1 || '_') and $1 <> '')`

// hereSQL selects the subscriptions of the current database.
const hereSQL = "subdbid = (select oid from pg_database where datname = current_database())"

// fingerprint returns hashes of the schema and of what the link publishes, as A/B. They depend on the OIDs.
func (c *client) fingerprint(ctx context.Context, link string) (string, error) {
	var parts []string
	for n, d := range definitions {
		parts = append(parts, fmt.Sprintf("select hashtextextended(row(%s)::text collate \"C\", %d) from %s", d[0], n, d[1]))
	}

	return scalar[string](ctx, c, `with temporary as (select oid from pg_namespace where nspname ~ '^pg_(toast_)?temp_'),
		r as (select * from pg_class where oid >= 16384 and relpersistence <> 't' and relkind not in ('i', 'I', 't'))
		select concat(sum(hash), '/', `+membershipsSQL+`)
		from (`+strings.Join(parts, " union all ")+`) x (hash)`, link)
}

// schemaChanged reports whether a database has had DDL that To has yet to follow.
func (l Link) schemaChanged(ctx context.Context, p pair) (bool, error) {
	followed, err := l.followedSchema(ctx, p.to)
	if err != nil {
		return false, err
	}
	current, err := p.from.fingerprint(ctx, l.Name)
	return err == nil && current != followed, err
}

// despiteDDL repeats work that fails while the schema changes, a few times.
func (c *client) despiteDDL(ctx context.Context, work func() error) error {
	const maxAttempts = 5
	before, err := c.fingerprint(ctx, "")
	if err != nil {
		return err
	}

	for attempt := 1; ; attempt++ {
		failure := work()
		if failure == nil || attempt == maxAttempts {
			return failure
		}
		after, err := c.fingerprint(ctx, "")
		if err != nil || after == before {
			return failure
		}
		before = after
	}
}

// serviceDatabases are those of managed services.
const serviceDatabases = "rdsadmin,cloudsqladmin,alloydbadmin,azure_maintenance,azure_sys"

// databasesSQL lists those that are not part of PostgreSQL or of a managed service.
const databasesSQL = `select datname::text from pg_database where datconnlimit <> -2
	and datname <> all ('{template0,template1,` + serviceDatabases + `}')`

// copyableSQL is true for those of them that can be copied. A WAL sender would keep a template from being used.
const copyableSQL = "(datallowconn and not datistemplate)"

const (
	sequenceSQL = "c.relkind = 'S' and c.relpersistence <> 't'"
	readableSQL = "(has_schema_privilege(c.relnamespace, 'usage') and has_table_privilege(c.oid, 'select'))"
)

// copySequences sets those that differ on To, and returns how many From has. One that To lacks is a difference of the
// catalogs.
func (p pair) copySequences(ctx context.Context) (int, error) {
	wanted, present, err := both(ctx, p, compare.ReadSequences)
	if err != nil {
		return 0, err
	}

	var calls []string
	for name, state := range wanted {
		if present[name] != state {
			calls = append(calls, "setval(to_regclass("+session.Literal(name)+"), "+state+")")
		}
	}
	for batch := range slices.Chunk(calls, 1000) {
		if err := p.to.exec(ctx, "set local synchronous_commit = off; select "+strings.Join(batch, ", ")); err != nil {
			return 0, p.to.wrap(err)
		}
	}
	return len(wanted), nil
}
