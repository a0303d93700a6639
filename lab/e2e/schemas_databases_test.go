package e2e

// realDatabase has the schema of an application or an extension that we did not write.
type realDatabase struct {
	name     string
	library  string   // to preload
	settings []string // of the server, as NAME=VALUE
	setup    string   // empty for an application, whose name is that of pgtest.Application

	work    []string // transactions that change rows and use the extension; an application gets testdata/churn.sql
	program string   // of the extension, which is run on table after work
	works   string   // a query that becomes true after work, if the extension functions
	table   string   // a central one, to be dropped and restored

	volatile string // a pattern for the tables and sequences that background workers change
	xids     string // a column with transaction IDs, which the way back sets back: its plan must name it
}

func (d realDatabase) isApplication() bool { return d.setup == "" }

var (
	zabbix    = realDatabase{name: "zabbix", table: "hosts"}
	icinga    = realDatabase{name: "icinga", table: "icinga_hosts"}
	roundcube = realDatabase{name: "roundcube", table: "users"}
)

// changeRows returns SQL that inserts, updates and deletes rows of a table with a serial id and defaults.
func changeRows(table string) string {
	return "insert into " + table + " select from generate_series(1, 10);" +
		"delete from " + table + " where id = (select min(id) from " + table + ");" +
		"update " + table + " set id = default where id = (select min(id) from " + table + ")"
}

// An index reads one of the user's SRIDs, and the type of a column another. Dumps lack the edit of a built-in one.
var postGIS = realDatabase{
	name: "postgis", table: "site",
	setup: `set pgaudit.log = none; -- PostGIS 3.3 insists
		create extension postgis; create extension postgis_raster; create extension postgis_topology;
		insert into spatial_ref_sys select 990001, 'own', 1, srtext, proj4text from spatial_ref_sys where srid = 3857;
		insert into spatial_ref_sys select 990002, 'own', 2, srtext, proj4text from spatial_ref_sys where srid = 4326;
		update spatial_ref_sys set proj4text = proj4text || ' +title=edited' where srid = 31467;
		create table site (id serial primary key, g geometry(point, 990001) default st_point(random(), 1, 990001));
		create index on site using gist (st_transform(g, 4326));
		create table port (id serial primary key, g geography(point, 990002) default st_point(random(), 1, 990002));
		create table tile (id serial primary key,
			r raster default st_addband(st_makeemptyraster(2, 2, 0, 0, 1), text '8BUI'));
		select topology.createtopology('roads', 4326)`,
	work: []string{
		changeRows("site"), changeRows("port"), changeRows("tile"),
		`select topology.topogeo_addlinestring('roads', st_makeline(st_point(max(id), 0, 4326), st_point(max(id), 1, 4326)))
			from port`,
	},
	works: `select bool_and(st_x(st_transform(g, 4326)) < 0.001)
		and (select proj4text ~ 'edited' from spatial_ref_sys where srid = 31467) from site`,
}

var pgvector = realDatabase{
	name: "vector", table: "item",
	setup: `create extension vector;
		create table item (id serial primary key, v vector(3) default array[random(), random(), random()]);
		create index on item using hnsw (v vector_l2_ops); alter database vector set enable_seqscan = off`,
	work:  []string{changeRows("item")},
	works: "select bool_and(id = (select id from item order by v <-> i.v limit 1)) from item i",
}

// Each round has the background worker create a partition.
var partman = realDatabase{
	name: "partman", table: "line", library: "pg_partman_bgw", volatile: "part_config$",
	settings: []string{"pg_partman_bgw.dbname=partman", "pg_partman_bgw.role=postgres", "pg_partman_bgw.interval=5"},
	setup: `create extension pg_partman; create table line (id serial primary key) partition by range (id);
		select create_parent('public.line', 'id', '11', p_premake => 2, p_default_table => false)`,
	work:  []string{changeRows("line")},
	works: "select to_regclass('line_p' || (max(id) / 11 + 2) * 11) is not null from line",
}

// Each round creates a queue, and consumes the event of the round before. The ticker needs transaction IDs that rise.
var pgq = realDatabase{
	name: "pgq", table: "sent", xids: "pgq.tick.tick_snapshot",
	setup: `create extension pgq; select pgq.create_queue('mail'), pgq.register_consumer('mail', 'reader');
		select pgq.set_queue_config('mail', 'ticker_max_lag', '0'), pgq.set_queue_config('mail', 'ticker_idle_period', '0');
		create table sent (id bigint primary key); create table received (id bigint primary key);
		do $$ begin for i in 1..20000 loop perform txid_current(); rollback; end loop; end $$`,
	work: []string{
		"select pgq.create_queue('queue ' || count(*)) from sent",
		"select pgq.ticker('mail')",
		`insert into received select ev_id from pgq.get_batch_events(pgq.next_batch('mail', 'reader'));
			select pgq.finish_batch(pgq.next_batch('mail', 'reader'))`,
		"insert into sent select pgq.insert_event('mail', 'letter', 'text')",
	},
	works: "select count(*) = 1 from (table sent except table received) _",
}

// The job leaves a row in stray if it runs on the side that follows. Version 1.4 runs a job once a minute at most, for
// which the tests do not wait.
var pgCron = realDatabase{
	name: "cron", table: "task", library: "pg_cron", volatile: `^cron\.(job_run_details|runid_seq)$`,
	settings: []string{"cron.database_name=cron", "cron.use_background_workers=on"},
	setup: `create extension pg_cron schema pg_catalog; create table task (id serial primary key, done bool default false);
		create table stray (at timestamptz primary key);
		select cron.schedule('finish', '0 0 30 2 *', 'update task set done = true where not done;
			insert into stray select now() from pg_subscription where subenabled limit 1')`,
	work: []string{
		changeRows("task"),
		`select cron.alter_job(jobid, '4 seconds') from cron.job, pg_extension
			where extname = 'pg_cron' and extversion >= '1.5' and schedule <> '4 seconds'`,
	},
	works: `select ((select bool_and(done) from task) or extversion < '1.5') and not exists (table stray)
		from pg_extension, cron.job where extname = 'pg_cron' and active`,
}

var pgaudit = realDatabase{
	name: "audit", table: "account", library: "pgaudit", settings: []string{"pgaudit.log=role"},
	setup: "create extension pgaudit; create table account (id serial primary key)",
	work:  []string{changeRows("account")},
	works: "select setting = 'role' from pg_settings where name = 'pgaudit.log'",
}

// isCompact returns a query that tells whether a table of one page has been rewritten since a row was deleted.
func isCompact(table string) string {
	return "select max(ctid) = format('(0,%s)', count(*))::tid from " + table
}

var pgRepack = realDatabase{
	name: "repack", table: "stock", program: "pg_repack",
	setup: "create extension pg_repack; create table stock (id serial primary key)",
	work:  []string{changeRows("stock")},
	works: isCompact("stock"),
}

var pgSqueeze = realDatabase{
	name: "squeeze", table: "ledger", library: "pg_squeeze",
	settings: []string{"output_plugin_libraries=pgoutput,pg_squeeze"},
	setup: `create extension pg_squeeze; create table ledger (id serial primary key);
		insert into squeeze.tables (tabschema, tabname, schedule)
			values ('public', 'ledger', ('{0}', '{0}', null, null, null))`,
	work:  []string{changeRows("ledger"), "select squeeze.squeeze_table('public', 'ledger')"},
	works: isCompact("ledger") + " where exists (table squeeze.tables)",
}

// Each round creates a chunk, and drops an old one.
var timescaleDB = realDatabase{
	name: "timescale", table: "sample", library: "timescaledb", volatile: "bgw_job_stat",
	settings: []string{"timescaledb.license=apache"},
	setup: `create extension timescaledb; create table sample (id serial primary key, value float default random());
		select create_hypertable('sample', by_range('id', 10))`,
	work: []string{
		`insert into sample select from generate_series(1, 10); update sample set value = default;
			delete from sample where id % 10 = 5`,
		"select drop_chunks('sample', older_than => last_value::int - 20) from sample_id_seq",
	},
	works: `select count(distinct tableoid) = (select count(*) from show_chunks('sample'))
		and not exists (select from only sample) from sample`,
}
