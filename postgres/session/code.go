package session

// harmlessSQL is true for a function p that is a superuser's, and that neither depends on the rights of its caller nor
// runs code that it is given. The names are those of the functions that are common in defaults and checks.
const harmlessSQL = `(select rolsuper from pg_roles where oid = proowner) and (provolatile = 'i'
	or prolang in (select oid from pg_language where lanname in ('internal', 'c')) and (
		proname = any ('{nextval, now, clock_timestamp, statement_timestamp, transaction_timestamp, random, gen_random_uuid,
			uuidv4, uuidv7, uuid_generate_v1, uuid_generate_v1mc, uuid_generate_v4, gen_random_bytes, txid_current,
			pg_current_xact_id, concat, concat_ws, date_part, date_trunc, extract, timezone, to_char, to_tsvector}')
		or p.oid < 16384 and provolatile = 's' and (p.oid in (select oprcode from pg_operator)
			or p.oid in (select castfunc from pg_cast))))`

// HasCodeSQL returns a condition that is true if analyzing the table c, or writing a row to it with
// session_replication_role = replica, can call a function that is not known to be harmless. columns is SQL for an array
// of the quoted names of the columns whose values are given, so that their defaults do not count.
//
// It walks from the table to its expressions and types, and on to those within them. An expression is read in its
// stored form, since pg_depend omits PostgreSQL's own functions, of which some can run any statement.
func HasCodeSQL(columns string) string {
	return `(exists (select from pg_trigger where tgrelid = c.oid and tgenabled in ('A', 'R'))
	or exists (with recursive parts (type, tree) as (
			select atttypid, null::text collate "C" from pg_attribute where attrelid = c.oid and atttypid >= 16384
			union select 0, conbin::text from pg_constraint where conrelid = c.oid
			union select 0, concat(indexprs, indpred) from pg_index where indrelid = c.oid
			union select 0, to_jsonb(s)->>'stxexprs' from pg_statistic_ext s where stxrelid = c.oid
			union select 0, partexprs::text from pg_partitioned_table
				where (c.relispartition or c.relkind = 'p') and partrelid in (select pg_partition_ancestors(c.oid))
			union select 0, adbin::text from pg_attrdef join pg_attribute on (attrelid, attnum) = (adrelid, adnum)
				where adrelid = c.oid and quote_ident(attname) <> all (` + columns + `)
		union select within.* from parts, lateral (
			select refobjid, null::text collate "C" from pg_depend
				where classid = 'pg_type'::regclass and objid = type and refclassid = classid
			union all select 0, typdefaultbin::text from pg_type where oid = type
			union all select atttypid, null from pg_attribute where attrelid = (select typrelid from pg_type where oid = type)
			union all select 0, conbin::text from pg_constraint where contypid = type and type <> 0
			union all select 0, ':funcid ' || rngsubdiff::oid from pg_range where rngtypid = type and rngsubdiff::oid <> 0
			union all select m[1]::oid, null from regexp_matches(tree, 'typ(?:e|e?[iI]d) (\d{5,})', 'g') m) within)
		select from parts where tree like '%{JSON%' or tree like '%{XML%'
			or exists (select from regexp_matches(tree, ':(?:op)?funcid (\d+)', 'g') m
				where (select ` + harmlessSQL + ` from pg_proc p where p.oid = m[1]::oid) is not true)))`
}
