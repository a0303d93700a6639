package logical

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// replication is which changes of a table are published. Publishing updates or deletes of a table without a replica
// identity would make them fail.
type replication string

const (
	allChanges    replication = "all"
	onlyInserts   replication = "inserts"   // a row that is never deleted can conflict with no other
	onlyTruncates replication = "truncates" // or that of a table which it refers to would fail
)

// published has the operations of each publication. Unlogged tables and those of extensions are in none.
var published = map[replication]string{
	allChanges:    "insert, update, delete, truncate",
	onlyInserts:   "insert, truncate",
	onlyTruncates: "truncate",
}

// table is an ordinary table or a leaf partition.
type table struct {
	Name        string // qualified and quoted
	Columns     string // quoted, without generated ones
	Replication replication
	Extension   bool   // it is a configuration table of an extension
	Condition   string // a WHERE clause that selects the rows which the extension has not made itself
	Usable      bool   // the role can read all rows and, unless it is an extension's, publish it
	Bytes       int64
}

// userRelationSQL is true for a relation c that is not temporary, and not PostgreSQL's own.
const userRelationSQL = `c.oid >= 16384 and c.relpersistence <> 't'
	and c.relnamespace::regnamespace::text not in ('information_schema', 'pg_toast')`

// tablesSQL lists the tables, largest first. An identity must not have generated columns, which are not sent. With
// REPLICA IDENTITY FULL and no primary key, the subscriber needs equality for every column.
const tablesSQL = `select c.oid::regclass::text, coalesce(a.columns, ''),
		case when c.relpersistence = 'u' or e.oid is not null then 'none'
			when c.relreplident = 'd' and i.key or c.relreplident = 'i' and i.identity
				or c.relreplident = 'f' and a.generated is null and (i.key or a.comparable) then 'all'
			when i.conflicts then 'truncates' else 'inserts' end,
		e.oid is not null, coalesce(e.extcondition[array_position(e.extconfig, c.oid)], ''),
		has_schema_privilege(c.relnamespace, 'usage') and has_table_privilege(c.oid, 'select')
			and not row_security_active(c.oid) and (e.oid is not null or pg_has_role(c.relowner, 'usage')),
		(c.relpages::bigint + coalesce(toast.relpages, 0)) * current_setting('block_size')::int
	from pg_class c left join pg_class toast on toast.oid = c.reltoastrelid
		left join pg_extension e on c.oid = any (e.extconfig),
		lateral (select string_agg(quote_ident(attname), ',' order by attnum) filter (where attgenerated = '') as columns,
				array_agg(attnum) filter (where attgenerated <> '') as generated,
				bool_and(typcategory in ('B', 'D', 'E', 'I', 'N', 'R', 'S', 'T', 'V') or typname in ('uuid', 'bytea', 'jsonb'))
					as comparable
			from pg_attribute join pg_type t on t.oid = atttypid where attrelid = c.oid and attnum > 0) a,
		lateral (select bool_or(usable and indisprimary) as key, bool_or(usable and indisreplident) as identity,
				bool_or(indisunique or indisexclusion) as conflicts
			from pg_index, lateral (select indisvalid and indimmediate
				and not indkey::int2[] && coalesce(a.generated, '{}')) u (usable) where indrelid = c.oid) i
	where c.relkind = 'r' and ` + userRelationSQL + ` and (e.oid is not null or not ` + inExtensionSQL + `)
	order by 7 desc, 1`

const inExtensionSQL = `exists (select from pg_depend
	where classid = 'pg_class'::regclass and objid = c.oid and deptype = 'e')`

func (c *client) tables(ctx context.Context) ([]table, error) {
	return structs[table](ctx, c, tablesSQL)
}

func namesOf(tables []table, selected func(table) bool) (names []string) {
	for _, t := range tables {
		if selected(t) {
			names = append(names, t.Name)
		}
	}
	return names
}

// definitions has, for each catalog, the columns and rows that make up a schema. They stay the same through VACUUM,
// ANALYZE, TRUNCATE, REINDEX and a failover. The xmin of a column shows an ALTER TYPE that has rewritten the values
// without changing the type. r stands for the relations.
var definitions = [][2]string{
	{
		"oid, relname, relnamespace, relowner, relpersistence, relacl, reloptions, relrowsecurity, relforcerowsecurity, " +
			"relreplident, relpartbound", "r",
	},
	{ // VACUUM FULL updates a column that was added with a default; ALTER TYPE gives the default a new OID
		"attrelid, attnum, attname, attnotnull, attacl, attoptions, case when not atthasdef then a.xmin end",
		"pg_attribute a join r on r.oid = attrelid where attnum > 0 and relkind <> 'S'",
	},
	{"t.oid, t.xmin", "pg_type t join r on r.oid = typrelid"}, // a rename that was undone
	{
		"indrelid, c.relname, indkey, indisunique, indisreplident, indclass, indcollation, indoption, " +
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
	{"true", "(select from pg_largeobject_metadata limit 1) t"},
}

const membersSQL = "pg_publication_rel m join pg_publication p on p.oid = prpubid"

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
		select concat(sum(hash), '/', (select sum(hashtextextended(concat(m.oid, ' ', p.xmin), 0))
			from `+membersSQL+` where starts_with(pubname, $1 || '_') and $1 <> ''))
		from (`+strings.Join(parts, " union all ")+`) x (hash)`, link)
}

// verifySchema returns why the schema differs from a fingerprint, or "".
func (c *client) verifySchema(ctx context.Context, link, want string) (string, error) {
	if got, err := c.fingerprint(ctx, link); err != nil || got == want {
		return "", err
	}
	return "the schema of database " + c.database + " has changed, or it has its first large object", nil
}

// databasesSQL lists those that are not part of PostgreSQL or of a managed service.
const databasesSQL = `select datname::text from pg_database where datconnlimit <> -2 and datname not in
	('template0', 'template1', 'rdsadmin', 'cloudsqladmin', 'alloydbadmin', 'azure_maintenance', 'azure_sys')`

// copyableSQL is true for those of them that can be copied. A WAL sender would keep a template from being used.
const copyableSQL = "(datallowconn and not datistemplate)"

// sequences maps the names of sequences to the further arguments of setval.
type sequences map[string]string

func (c *client) sequences(ctx context.Context) (sequences, error) {
	type sequence struct{ Name, State string }
	all, err := structs[sequence](ctx, c, `select c.oid::regclass::text,
		coalesce(pg_sequence_last_value(c.oid) || ', true', '') from pg_class c where `+sequenceSQL+` and `+readableSQL)

	states := sequences{}
	var unused []string // or restarted; only the relation has their next value
	for _, s := range all {
		states[s.Name] = s.State
		if s.State == "" {
			unused = append(unused, "select "+session.Literal(s.Name)+", last_value || ', ' || is_called from "+s.Name)
		}
	}

	for batch := range slices.Chunk(unused, 50) {
		all, err = structs[sequence](ctx, c, strings.Join(batch, " union all "))
		if err != nil {
			return nil, err
		}
		for _, s := range all {
			states[s.Name] = s.State
		}
	}
	return states, err
}

const (
	sequenceSQL = "c.relkind = 'S' and c.relpersistence <> 't'"
	readableSQL = "(has_schema_privilege(c.relnamespace, 'usage') and has_table_privilege(c.oid, 'select'))"
)

// setSequences sets those that differ from known. A missing one belongs to an extension that was left out.
func (c *client) setSequences(ctx context.Context, wanted, known sequences) error {
	var calls []string
	for name, state := range wanted {
		if known[name] != state {
			calls = append(calls, "setval(to_regclass("+session.Literal(name)+"), "+state+")")
		}
	}

	for batch := range slices.Chunk(calls, 1000) {
		if err := c.exec(ctx, "set local synchronous_commit = off; select "+strings.Join(batch, ", ")); err != nil {
			return c.wrap(err)
		}
	}
	return nil
}
