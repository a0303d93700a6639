package compare

import (
	"cmp"
	"fmt"

	"github.com/pgctl/pgctl/model"
)

// objectClass says how to read the objects of one system catalog, whose row is called o. All fields are SQL. Columns
// that only some versions have are read through to_jsonb.
type objectClass struct {
	catalog    string
	joins      string
	where      string // the default selects all that initdb has not created
	address    string // the OID and the column number, if these are not o.oid and 0
	relation   string // the OID of the relation that the object is a part of
	owner      string
	acl        string
	aclKind    string // the first argument of acldefault
	properties string // the arguments of jsonb_build_object
	printed    string // the name of a property, and an array of the SQL in it; see printed
	scope      string // a FROM list with the columns that this SQL can name; the default is the relation
}

// createdSQL is true for an object that initdb has not created; see FirstNormalObjectId.
const createdSQL = "o.oid >= 16384"

// sortedSQL returns the elements of an array as one text, in an order that no locale changes.
func sortedSQL(array string) string {
	return `(select string_agg(e::text, ', ' order by e::text collate "C") from unnest(` + array + `) e)`
}

// identitySQL returns the name of an object of a catalog that has no reg type in all versions, or null for the OID 0.
func identitySQL(catalog, oid string) string {
	return "(pg_identify_object('" + catalog + "'::regclass, nullif(" + oid + ", 0), 0)).identity"
}

// onlySQL returns a relation as an item of a FROM list, or null for the OID 0.
func onlySQL(oid string) string { return "'only ' || nullif(" + oid + ", 0)::regclass" }

// privilegesSQL returns an ACL as an array of texts. Who has granted a privilege is left out, and so are pgctl's roles.
func privilegesSQL(acl string) string {
	return `array(select concat(privilege_type, case when is_grantable then '*' end, ' to ',
			case grantee when 0 then 'public' when grantor then '` + toOwner + `' else grantee::regrole::text end)
		from aclexplode(nullif(` + acl + `, '{}')) where pg_get_userbyid(grantee) !~ '` + ownRolePattern + `')`
}

const (
	toOwner        = "its owner"
	ownRolePattern = "^pgctl(_|$)"
)

// query returns the SQL whose rows are catalogRows.
func (c objectClass) query() string {
	acl := "null::aclitem[], null::aclitem[]"
	if c.acl != "" {
		acl = fmt.Sprintf("%s, acldefault('%s', %s)", c.acl, c.aclKind, cmp.Or(c.owner, "0"))
	}

	scope := cmp.Or(c.scope, onlySQL(cmp.Or(c.relation, "0::oid")))
	class := "'" + c.catalog + "'::regclass"
	describes := "(classoid, objoid, objsubid) = (" + class + ", o.id, o.sub)"
	return `select i.type, i.identity, coalesce(` + identitySQL("pg_class", "o.relation") + `, ''),
			coalesce((select min(extname::text) from pg_depend join pg_extension e on e.oid = refobjid where deptype = 'e'
				and classid = case o.relation when 0 then ` + class + ` else 'pg_class' end
				and objid = case o.relation when 0 then o.id else o.relation end), ''),
			o.id < 16384 and i.type not in ('schema', 'extension'),
			` + privilegesSQL("coalesce(o.acl, o.default_acl)") + `,
			` + privilegesSQL("coalesce((select initprivs from pg_init_privs where "+describes+"), o.default_acl)") + `,
			(select coalesce(jsonb_object_agg(key, value), '{}') from jsonb_each_text(o.properties || jsonb_build_object(
				'owner', nullif(o.owner, 0)::regrole,
				'comment', (select description from pg_description where ` + describes + `),
				'security labels', ` + sortedSQL("array(select provider || '=' || label from pg_seclabel where "+describes+")") + `
			)) where value <> ''),
			case when array_remove(o.texts, null) <> '{}' then jsonb_build_object('Property', o.printed,
				'Texts', array_remove(o.texts, null), 'Relation', ` + identitySQL("pg_class", "o.relation") + `,
				'Scope', o.scope, 'Catalog', '` + c.catalog + `', 'OID', o.id::bigint, 'Owned', session_user = pg_get_userbyid(
					coalesce((select relowner from pg_class where oid = o.relation), nullif(o.owner, 0),
						(select typowner from pg_constraint c join pg_type t on t.oid = contypid
							where c.oid = o.id and c.tableoid = ` + class + `)))) end
		from (select ` + cmp.Or(c.address, "o.oid, 0") + `, ` + cmp.Or(c.relation, "0::oid") + `,
				` + cmp.Or(c.owner, "0::oid") + `, ` + acl + `, jsonb_build_object(` + c.properties + `),
				` + cmp.Or(c.printed, "'', null::text[]") + `, ` + scope + `
			from ` + c.catalog + ` o ` + c.joins + ` where ` + cmp.Or(c.where, createdSQL) + ` offset 0
			) o (id, sub, relation, owner, acl, default_acl, properties, printed, texts, scope),
			pg_identify_object(` + class + `, o.id, o.sub) i
		where i.identity is not null and coalesce(i.schema, '') !~ '^"?(pg_temp|pg_toast|information_schema"?$)'
			and trim('"' from i.schema) is distinct from '` + model.LookupSchema + `'
			and not exists (select from pg_class where oid = o.relation and relpersistence = 't')`
}

// AttributeSQL is the row a of pg_attribute as jsonb. It leaves out attmissingval, for which to_jsonb would call a cast
// that the owner of its type has defined.
const AttributeSQL = `to_jsonb(jsonb_populate_record(a, '{"attmissingval": null}'))`

const viewSQL = "case when relkind in ('v', 'm') and " + createdSQL + " then pg_get_viewdef(o.oid, true) end"

// relationClasses covers all of pg_class, and what belongs to a relation.
func relationClasses() []objectClass {
	return []objectClass{{
		catalog: "pg_class", owner: "relowner", acl: "relacl", aclKind: "r",
		joins: "left join pg_foreign_table on ftrelid = o.oid",
		where: "relkind not in ('i', 'I', 't', 'S') and (" + createdSQL + " or relacl is not null)",
		properties: `'persistence', relpersistence, 'replica identity', relreplident, 'populated state', relispopulated,
			'row security', relrowsecurity, 'forced row security', relforcerowsecurity,
			'access method', (select amname from pg_am where oid = relam), 'type', nullif(reloftype, 0)::regtype,
			'storage parameters', ` + sortedSQL("reloptions") + `,
			'TOAST parameters', (select ` + sortedSQL("reloptions") + ` from pg_class where oid = o.reltoastrelid),
			'columns', (select string_agg(quote_ident(attname), ', ' order by attnum) from pg_attribute
				where attrelid = o.oid and attnum > 0 and not attisdropped),
			'parents', (select string_agg(concat(inhparent::regclass,
				case when to_jsonb(h)->>'inhdetachpending' = 'true' then ' (detach pending)' end), ', ' order by inhseqno)
				from pg_inherits h where inhrelid = o.oid),
			'partition key', pg_get_partkeydef(o.oid), 'partition bound', pg_get_expr(relpartbound, o.oid),
			'query', ` + viewSQL + `,
			'server', ` + identitySQL("pg_foreign_server", "ftserver") + `, 'options', ` + sortedSQL("ftoptions"),
		printed: `case relkind when 'p' then 'partition key' else 'query' end,
			array[` + viewSQL + `, substring(pg_get_partkeydef(o.oid) from '[(](.*)[)]')]`,
		scope: "case relkind when 'p' then " + onlySQL("o.oid") + " end",
	}, {
		catalog: "pg_class", owner: "relowner", acl: "relacl", aclKind: "s", joins: "join pg_sequence on seqrelid = o.oid",
		properties: `'definition', format('as %s start %s increment %s minvalue %s maxvalue %s cache %s cycle %s',
				seqtypid::regtype, seqstart, seqincrement, seqmin, seqmax, seqcache, seqcycle),
			'owning column', (select min((pg_identify_object(refclassid, refobjid, refobjsubid)).identity) from pg_depend
				where classid = 'pg_class'::regclass and objid = o.oid and refobjsubid > 0)`,
	}, {
		catalog: "pg_class", relation: "indrelid", joins: "join pg_index on indexrelid = o.oid",
		where: createdSQL + " and (indisvalid or relkind = 'I')", // others are being built, or have failed to
		properties: `'definition', pg_get_indexdef(o.oid, 0, true), 'validity', indisvalid, 'clustering', indisclustered,
			'replica identity', indisreplident, 'parent', (select inhparent::regclass from pg_inherits where inhrelid = o.oid)`,
		printed: `'definition', array(select pg_get_indexdef(o.oid, n, true) from generate_series(1, indnkeyatts) n
			where indkey[n - 1] = 0) || pg_get_expr(indpred, indrelid, true)`,
	}, {
		catalog: "pg_class", address: "o.oid, attnum::int", relation: "o.oid", acl: "attacl", aclKind: "c",
		joins: `join pg_attribute a on attrelid = o.oid join pg_type t on t.oid = atttypid
			left join pg_attrdef on adrelid = o.oid and adnum = attnum`,
		where: createdSQL + " and attnum > 0 and relkind not in ('i', 'I', 't', 'S')",
		properties: `'type', format_type(atttypid, atttypmod), 'NOT NULL', attnotnull, 'identity', attidentity,
			'collation', ` + identitySQL("pg_collation", "nullif(attcollation, typcollation)") + `,
			'default', pg_get_expr(adbin, adrelid, true), 'generation', attgenerated,
			'storage', nullif(attstorage, typstorage), 'compression', ` + AttributeSQL + `->>'attcompression',
			'statistics target', nullif(attstattarget, -1), 'options', ` + sortedSQL("attfdwoptions") + `,
			'parameters', ` + sortedSQL("array(select p from unnest(attoptions) p where p !~ '^pg_attver=')"),
		printed: "'default', array[pg_get_expr(adbin, adrelid, true)]",
	}, {
		// NOT NULL is a constraint only from 18 on. The names of a partition's copies of foreign keys depend on the version.
		catalog: "pg_constraint", relation: "conrelid",
		properties: `'definition', pg_get_constraintdef(o.oid, true),
			'enforcement', (select min('disabled') from pg_trigger where tgconstraint = o.oid and tgenabled in ('D', 'R'))`,
		where: createdSQL + " and contype not in ('n', 't') and (contype <> 'f' or conparentid = 0)",

		printed: "'definition', array[pg_get_expr(conbin, conrelid, true)]",
		scope:   "coalesce(" + onlySQL("conrelid") + ", '(select null::' || contypid::regtype || ' as value) domain')",
	}, {
		catalog: "pg_trigger", relation: "tgrelid",
		where:      "not tgisinternal and coalesce(to_jsonb(o)->>'tgparentid', '0') = '0'",
		properties: "'definition', pg_get_triggerdef(o.oid, true), 'state', tgenabled",
		printed: `'definition', array[case when tgqual is not null then
			substring(pg_get_triggerdef(o.oid, true) from ' WHEN [(](.*)[)] EXECUTE FUNCTION ') end]`,
		scope: "format('%1$s old, %1$s new', " + onlySQL("tgrelid") + ")",
	}, {
		catalog: "pg_rewrite", relation: "ev_class", where: createdSQL + " and rulename <> '_RETURN'",
		properties: "'query', pg_get_ruledef(o.oid, true), 'state', ev_enabled",
		printed:    "'query', array[pg_get_ruledef(o.oid, true)]",
	}, {
		catalog: "pg_policy", relation: "polrelid",
		properties: `'command', polcmd, 'permissiveness', polpermissive, 'roles', ` + sortedSQL("polroles::regrole[]") + `,
			'query', concat(pg_get_expr(polqual, polrelid, true), ' WITH CHECK ' || pg_get_expr(polwithcheck, polrelid, true))`,
		printed: "'query', array[pg_get_expr(polqual, polrelid, true), pg_get_expr(polwithcheck, polrelid, true)]",
	}, {
		catalog: "pg_statistic_ext", relation: "stxrelid", owner: "stxowner",
		properties: `'definition', pg_get_statisticsobjdef(o.oid),
			'statistics target', nullif(to_jsonb(o)->>'stxstattarget', '-1')`,
		printed: "'definition', array[substring(pg_get_statisticsobjdef(o.oid) from ' ON (.*) FROM ')]",
	}}
}

// definedClasses covers the other objects of a database that have a definition of their own.
func definedClasses() []objectClass {
	return []objectClass{{
		catalog: "pg_namespace", owner: "nspowner", acl: "nspacl", aclKind: "n",
		where: "nspname !~ '^pg_' and nspname <> 'information_schema'",
	}, {
		catalog: "pg_extension", where: "true", properties: "'version', extversion, 'schema', extnamespace::regnamespace",
	}, {
		catalog: "pg_proc", owner: "proowner", acl: "proacl", aclKind: "f",
		joins: "left join pg_aggregate on aggfnoid = o.oid",
		where: "(" + createdSQL + " or proacl is not null) and not " + internalSQL("pg_proc"),
		properties: `'definition', concat(pg_get_function_arguments(o.oid), ' returns ', pg_get_function_result(o.oid)),
			'attributes', row(prosecdef, proleakproof, proisstrict, provolatile, proparallel, procost, prorows)::text,
			'language', (select lanname from pg_language where oid = prolang), 'options', ` + sortedSQL("proconfig") + `,
			'source', 'hash ' || to_hex(hashtextextended(concat(probin, prosrc), 0)),
			'` + scriptedProperty + `', (select bool_or(age(o.xmin) >= age(e.xmin)) from pg_depend
				join pg_extension e on e.oid = refobjid where (classid, objid, deptype) = (o.tableoid, o.oid, 'e')),
			'query', case when prosrc = '' then translate(pg_get_functiondef(o.oid), '()', '') end,
			'aggregation', concat_ws(' ', aggtransfn, aggfinalfn, aggcombinefn, aggmtransfn, aggminvtransfn,
				aggtranstype::regtype, agginitval, aggminitval)`,
		printed: "'query', array[case when prosrc = '' then pg_get_functiondef(o.oid) end]",
	}, {
		catalog: "pg_type", owner: "typowner", acl: "typacl", aclKind: "T", joins: "left join pg_range on rngtypid = o.oid",
		where: createdSQL + " and not " + internalSQL("pg_type"),
		properties: `'definition', concat_ws(' ', typtype, typinput, typoutput, rngsubtype::regtype, rngsubdiff,
				format_type(nullif(typbasetype, 0), typtypmod), ` + identitySQL("pg_collation", "typcollation") + `),
			'NOT NULL', typnotnull, 'default', pg_get_expr(typdefaultbin, 0, true),
			'labels', (select string_agg(quote_literal(enumlabel), ', ' order by enumsortorder) from pg_enum
				where enumtypid = o.oid)`,
		printed: "'default', array[pg_get_expr(typdefaultbin, 0, true)]",
	}, {
		catalog: "pg_default_acl", acl: "defaclacl", aclKind: "c",
	}, {
		// Only a managed service lets a role that is no superuser own an event trigger, so a copy cannot keep the owner.
		catalog:    "pg_event_trigger",
		properties: "'definition', concat_ws(' ', evtevent, evttags, evtfoid::regprocedure), 'state', evtenabled",
	}, {
		catalog: "pg_publication", owner: "pubowner",
		properties: `'operations', row(pubinsert, pubupdate, pubdelete, pubtruncate)::text, 'FOR ALL TABLES', puballtables,
			'publish_via_partition_root', nullif(to_jsonb(o)->>'pubviaroot', 'false')`,
	}, {
		catalog: "pg_foreign_data_wrapper", owner: "fdwowner", acl: "fdwacl", aclKind: "F",
		properties: "'handler', fdwhandler::regproc, 'options', " + sortedSQL("fdwoptions"),
	}, {
		catalog: "pg_foreign_server", owner: "srvowner", acl: "srvacl", aclKind: "S",
		properties: `'wrapper', ` + identitySQL("pg_foreign_data_wrapper", "srvfdw") + `,
			'options', ` + sortedSQL("srvoptions") + `,
			'users', ` + sortedSQL("array(select usename from pg_user_mappings where srvid = o.oid)") + `,
			'user options', ` + sortedSQL(`array(select usename || unnest(umoptions) from pg_user_mappings
				where srvid = o.oid)`),
	}, {
		catalog: "pg_collation", owner: "collowner", where: createdSQL + " and collnamespace <> 'pg_catalog'::regnamespace",
		properties: `'provider', collprovider, 'determinism', collisdeterministic`,
	}, {
		catalog: "pg_ts_config", owner: "cfgowner",
		where: createdSQL + ` or exists (select from pg_ts_config_map where mapcfg = o.oid
			and xmin::text::bigint > (select xmin::text::bigint from pg_extension where oid < 16384))`, // after initdb
		properties: `'mapping', (select string_agg(concat(maptokentype, '=', mapdict::regdictionary), ' '
			order by maptokentype, mapseqno) from pg_ts_config_map where mapcfg = o.oid)`,
	}}
}

// rareClasses covers the remaining catalogs of a major version.
func rareClasses(major int) []objectClass {
	classes := []objectClass{
		{catalog: "pg_am", properties: "'handler', amhandler"},
		{
			catalog: "pg_cast", where: createdSQL + " and not " + internalSQL("pg_cast"),
			properties: "'definition', concat_ws(' ', castfunc::regprocedure, castcontext, castmethod)",
		},
		{catalog: "pg_conversion", owner: "conowner", properties: "'function', conproc"},
		{catalog: "pg_language", acl: "lanacl", aclKind: "l", owner: "lanowner"},
		{catalog: "pg_opclass", owner: "opcowner", properties: "'type', opcintype::regtype, 'default', opcdefault"},
		{
			catalog: "pg_operator", owner: "oprowner", where: createdSQL + " and oprcode <> 0",
			properties: "'function', oprcode",
		},
		{catalog: "pg_opfamily", owner: "opfowner", properties: `'definition', ` + sortedSQL(`array(
			select concat(amopstrategy, ' ', amopopr::regoperator) from pg_amop where amopfamily = o.oid union all
			select concat(amprocnum, ' ', amproc::regprocedure) from pg_amproc where amprocfamily = o.oid)`)},
		{catalog: "pg_transform", properties: "'functions', concat_ws(' ', trffromsql, trftosql)"},
		{catalog: "pg_ts_dict", owner: "dictowner", properties: "'parameters', translate(dictinitoption, '''', '')"},
		{catalog: "pg_ts_parser", properties: "'function', prstoken"},
		{catalog: "pg_ts_template", properties: "'function', tmpllexize"},
	}

	published := objectClass{catalog: "pg_publication_rel", relation: "prrelid"}
	if major >= 15 {
		published.properties = `'definition', pg_get_expr(prqual, prrelid, true), 'columns', ` +
			sortedSQL("array(select attname from pg_attribute where attrelid = prrelid and attnum = any (prattrs))")
		classes = append(classes, objectClass{catalog: "pg_publication_namespace"})
	}
	return append(classes, published)
}

// internalSQL is true for an object that PostgreSQL has derived from another, such as an array type.
func internalSQL(catalog string) string {
	return "exists (select from pg_depend where classid = '" + catalog + "'::regclass and objid = o.oid and deptype = 'i')"
}
