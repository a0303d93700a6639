package advice

// The sessions have the search_path pg_catalog, and the queries call no function that a user can define. Only
// sequencesSQL locks a user's relation. The columns are named like the JSON keys in facts.go.

// serverSQL: a crash discards all statistics and dates that in pg_stat_archiver, but after the crash of a backend the
// postmaster's start time stays. Only a primary has a WAL writer. Logical replication has a database, and pg_receivewal
// replays nothing.
const serverSQL = `select now(), pg_is_in_recovery() "inRecovery",
	greatest(pg_postmaster_start_time(), (select stats_reset from pg_stat_archiver)) "countingSince",
	coalesce((select max(backend_start) from pg_stat_activity where backend_type = 'walwriter'), now()) "primarySince",
	current_setting('autovacuum_max_workers')::int workers,
	coalesce(nullif(current_setting('autovacuum_vacuum_cost_limit'), '-1'),
		current_setting('vacuum_cost_limit'))::int "costLimit",
	array(select r.application_name from pg_stat_replication r join pg_stat_activity a using (pid)
		where a.datid is null and r.replay_lsn is not null limit 100) standbys,
	array(select json_build_object('database', v.datname, 'table', v.relid::bigint, 'since', a.xact_start)
		from pg_stat_progress_vacuum v join pg_stat_activity a using (pid)
		where a.backend_type = 'autovacuum worker' and a.xact_start is not null limit 100) vacuums,
	array(select to_json(h) from (
		select 'session' kind, pid::text "name", usename::text "user", datname::text "database",
			greatest(age(backend_xid), age(backend_xmin)) age, xact_start since, query_start "statement"
		from pg_stat_activity where backend_type = 'client backend' and xact_start is not null
			and pid <> pg_backend_pid() and pid not in (select pid from pg_stat_progress_vacuum)
		union all select 'prepared', gid, owner, database, age(transaction), prepared, null from pg_prepared_xacts
		union all select 'slot', slot_name, '', '', age(xmin), null, null from pg_replication_slots
		union all select 'catalog', slot_name, '', '', age(catalog_xmin), null, null from pg_replication_slots
		union all select 'standby', application_name, '', '', age(backend_xmin), null, null from pg_stat_replication
	) h where age is not null order by age desc, since limit 50) holders`

// crowdedSQL tells whether this session has one of the connections that are reserved for superusers.
const crowdedSQL = `select count(*) > current_setting('max_connections')::int
	- current_setting('superuser_reserved_connections')::int crowded
	from pg_stat_activity where backend_type = 'client backend'`

// databasesSQL lists the oldest first. A session in a template would make CREATE DATABASE wait.
const databasesSQL = `select datname "name", age(datfrozenxid) "xidAge", mxid_age(datminmxid) "multiXactAge",
	datallowconn and not datistemplate examine,
	current_setting('track_counts')::bool and not exists (select from pg_db_role_setting s, unnest(s.setconfig) c
		where s.setdatabase in (0, d.oid) and c like 'track\_counts=%') counting
	from pg_database d where datconnlimit <> -2
	order by greatest(age(datfrozenxid), mxid_age(datminmxid)) desc, datname limit $1`

// indexesSQL lists the indexes that are invalid, have a twin, or are idle. It avoids pg_get_indexdef and
// pg_relation_size, which take locks.
//
// Some indexes are never idle. One on an expression also gives the planner statistics. One that begins with a column of
// a foreign key is needed by the rare DELETE of a parent row. Those of a partition or child should match its siblings'.
// A small table is read without an index until it grows.
const indexesSQL = `with all_indexes as (
	select i.indexrelid oid, format('%I.%I', n.nspname, c.relname) "name", format('%I.%I', n.nspname, t.relname) "table",
		c.relpages * current_setting('block_size')::bigint bytes, i.indisvalid "valid",
		encode(sha256(convert_to(row(i.indrelid, c.relam, i.indnkeyatts, i.indkey, i.indclass, i.indcollation,
			i.indoption, c.reloptions, array(select attoptions::text from pg_attribute where attrelid = c.oid order by attnum),
			regexp_replace(row(i.indexprs, i.indpred)::text, ':location -?\d+', '', 'g'))::text,
			getdatabaseencoding())), 'base64') shape,
		case when i.indisunique then row(i.indimmediate, i.indnullsnotdistinct)::text end "unique",
		i.indisreplident or i.indisclustered or c.relispartition
			or c.oid in (select conindid from pg_constraint)
			or c.oid in (select objid from pg_depend where classid = 'pg_class'::regclass and deptype in ('e', 'x'))
			or t.oid in (select objid from pg_depend where classid = 'pg_class'::regclass and deptype = 'e') pinned,
		i.indisvalid and not i.indisunique and i.indexprs is null and c.relpersistence = 'p'
			and t.oid not in (select inhrelid from pg_inherits)
			and (t.oid, i.indkey[0]) not in (select conrelid, unnest(conkey) from pg_constraint where contype = 'f')
			and pg_stat_get_numscans(c.oid) = 0 unscanned
	from pg_index i join pg_class c on c.oid = i.indexrelid join pg_class t on t.oid = i.indrelid
		join pg_namespace n on n.oid = c.relnamespace
	where c.relkind = 'i' and c.relpersistence <> 't' and n.nspname !~ '^pg_' and n.nspname <> 'information_schema'
), judged as (
	select *, unscanned and not pinned and bytes >= 8 << 20 idle, count(*) over (partition by shape) twins
	from all_indexes
)
select oid::bigint, "name", "table", bytes, "valid", shape, "unique", pinned, idle,
	case when idle then pg_relation_filepath(oid) end "path"
from judged where not "valid" or idle or twins > 1 order by "valid", bytes desc, oid limit $1`

// busySQL lists the invalid indexes whose table has the lock that CREATE INDEX, REINDEX and DROP INDEX hold throughout
// when they work concurrently. Not all of these appear in pg_stat_progress_create_index all the time.
const busySQL = `select indexrelid::bigint oid from pg_index where not indisvalid and indrelid in (
	select l.relation from pg_locks l left join pg_stat_activity a using (pid)
	where l.database = (select oid from pg_database where datname = current_database())
		and l.mode in ('ShareUpdateExclusiveLock', 'ShareLock', 'AccessExclusiveLock')
		and a.backend_type is distinct from 'autovacuum worker')`

const resetSQL = `select stats_reset from pg_stat_database where datname = current_database()`

const invalidSQL = `select indexrelid::bigint oid from pg_index where not indisvalid`

const tablesSQL = `select * from (
	select c.oid::bigint, format('%I.%I', s.schemaname, s.relname) "name", s.n_live_tup live, s.n_dead_tup dead,
		(coalesce(o.base, current_setting('autovacuum_vacuum_threshold'))::float8 + greatest(c.reltuples, 0) *
			coalesce(o.scale, current_setting('autovacuum_vacuum_scale_factor'))::float8)::bigint threshold,
		greatest(s.last_vacuum, s.last_autovacuum) vacuumed, not coalesce(o.enabled::bool, true) "off",
		not current_setting('autovacuum')::bool "allOff",
		greatest(s.last_vacuum, s.last_autovacuum, s.last_analyze, s.last_autoanalyze) counted
	from pg_stat_user_tables s join pg_class c on c.oid = s.relid, lateral (select
		max(option_value) filter (where option_name = 'autovacuum_vacuum_threshold') base,
		max(option_value) filter (where option_name = 'autovacuum_vacuum_scale_factor') scale,
		max(option_value) filter (where option_name = 'autovacuum_enabled') enabled
		from pg_options_to_table(c.reloptions)) o
	where c.relkind = 'r' and c.relpersistence <> 't' and s.n_dead_tup >= 10000
) t where dead >= 2 * threshold order by dead desc limit 10`

// uncountedSQL: $1 is the time at which the counters were lost. A table that was never analyzed may have any size.
const uncountedSQL = `select count(*) from pg_stat_user_tables s join pg_class c on c.oid = s.relid
	where c.relkind = 'r' and c.relpersistence = 'p' and c.reltuples not between 0 and 9999
		and greatest(s.last_vacuum, s.last_autovacuum, s.last_analyze, s.last_autoanalyze, '-infinity') < $1
		and not (current_setting('autovacuum')::bool and coalesce((select option_value::bool
			from pg_options_to_table(c.reloptions) where option_name = 'autovacuum_enabled'), true))`

// sequencesSQL returns the next few after the OID $1, because it locks each until its end and the lock table is shared
// with the application. A column counts if it is an identity, or if its default is nextval (function 1574) with at most
// a cast to integer (480) or smallint (714), or if it is a foreign key to such a column.
const sequencesSQL = `select s.seqrelid::bigint oid, s.name, s.seqstart "start", s.seqincrement "increment",
	coalesce(pg_sequence_last_value(s.seqrelid), s.seqstart) "last",
	case when s.seqincrement > 0 then s.seqmax else s.seqmin end "end",
	array(select json_build_object('table', a.attrelid::regclass::text, 'name', quote_ident(a.attname),
			'max', case a.atttypid when 'int2'::regtype then 32767 else 2147483647 end)
		from pg_attribute a where a.atttypid in ('int2'::regtype, 'int4'::regtype) and a.attinhcount = 0
		and (a.attrelid, a.attnum) in (with filled (rel, num) as (
			select refobjid, refobjsubid from pg_depend
			where classid = 'pg_class'::regclass and objid = s.seqrelid and deptype = 'i'
			union all select f.adrelid, f.adnum from pg_depend d join pg_attrdef f on f.oid = d.objid
			where d.classid = 'pg_attrdef'::regclass and d.refclassid = 'pg_class'::regclass and d.refobjid = s.seqrelid
				and f.adbin::text ~ '^(\{FUNCEXPR :funcid (480|714) [^{]*)?\{FUNCEXPR :funcid 1574 ')
			table filled union all select k.conrelid, k.conkey[array_position(k.confkey, num::int2)]
			from filled join pg_constraint k on k.confrelid = rel and k.contype = 'f')
		order by a.attrelid, a.attnum limit 10) "columns"
	from (select q.*, format('%I.%I', n.nspname, c.relname) "name"
		from pg_sequence q join pg_class c on c.oid = q.seqrelid join pg_namespace n on n.oid = c.relnamespace
		where not q.seqcycle and c.relpersistence <> 't' and q.seqrelid > $1::bigint::oid
		order by q.seqrelid limit 50) s
	order by s.seqrelid`
