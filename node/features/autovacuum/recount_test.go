package autovacuum

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/share"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// A primary has the database app, and an autovacuum that never wakes up.
type primary struct {
	*pgtest.Server
	t  *testing.T
	pg *control.Handle
}

func onEachVersion(t *testing.T, test func(*testing.T, primary)) {
	for _, version := range pgtest.Versions(t) {
		t.Run(version.Version, func(t *testing.T) {
			options := pgtest.Options{Version: version, Name: "shop-0", Settings: []string{"autovacuum_naptime=1d"}}
			server, pg := pgtest.StartForAgent(t, options)
			server.SQL("create database app")
			test(t, primary{server, t, pg})
		})
	}
}

func (p primary) app(sql string) string {
	p.t.Helper()
	return p.SQL(sql, "--dbname=app")
}

func (p primary) want(sql, want string) {
	p.t.Helper()
	if got := p.app(sql); got != want {
		p.t.Errorf("%s:\n%s\nwant\n%s", sql, got, want)
	}
}

func (p primary) crash() {
	p.Kill()
	p.Start()
}

// switchBack makes it a standby and promotes it, which keeps the counters of its last term.
func (p primary) switchBack() {
	p.Stop()
	signal := filepath.Join(p.Data, "standby.signal")
	if err := os.WriteFile(signal, nil, 0o600); err != nil {
		p.t.Fatal(err)
	}
	pgtest.Chown(p.t, signal)
	p.Start()
	p.SQL("select pg_promote(); checkpoint")
}

// round runs the first round of a recount, as a daemon that has just started. It returns the last event.
func (p primary) round() (r *recount, event string) {
	r = &recount{
		pg: p.pg, turns: share.New(1, 1),
		announce: func(_ model.Severity, _ model.EventKind, text string) { event = text },
	}
	for {
		if _, err := r.step(p.t.Context()); err != nil {
			p.t.Error(err)
			return r, event
		}
		if len(r.round.visits) == 0 {
			return r, event
		}
	}
}

func (p primary) wantNoRound(after string) {
	p.t.Helper()
	if r, event := p.round(); r.rounds > 0 {
		p.t.Errorf("a recount after %s: %s", after, event)
	}
}

const everyKindSQL = `
	create table deleted as select generate_series(1, 9000) i;
	create table vacuumed as select generate_series(1, 9000) i, 'done' state;
	create table inserted (i int);
	create table no_inserts (i int) with (autovacuum_vacuum_insert_threshold = -1);
	create table empty (i int);
	create table parent (i int) partition by list (i);
	create table part partition of parent default;
	create table toasted (body text);
	alter table toasted alter body set storage external;
	create table disabled (like toasted including storage) with (autovacuum_enabled = off);
	vacuum analyze;

	delete from deleted where i <= 4000;
	update vacuumed set state = 'new';
	vacuum vacuumed;
	insert into inserted table deleted;
	insert into no_inserts table deleted;
	insert into parent values (1);
	create materialized view view as select 1;
	insert into toasted values (repeat('x', 500000));
	insert into disabled table toasted;
	delete from toasted;
	select count(lo_create(0)) from generate_series(1, 5000);
	select count(lo_unlink(oid)) from pg_largeobject_metadata;`

func TestRecountAfterCrash(t *testing.T) {
	onEachVersion(t, func(_ *testing.T, p primary) {
		p.app(everyKindSQL)
		p.wantNoRound("initdb")

		p.crash()
		p.round()
		p.want(`select string_agg(concat_ws(' ', relname, analyze_count, vacuum_count, n_dead_tup), ', ' order by relname)
			from pg_stat_user_tables`,
			"deleted 1 0 4000, disabled 0 0 0, empty 0 0 0, inserted 1 1 0, no_inserts 1 0 0, parent 0 0 0, part 1 0 0, "+
				"toasted 1 0 1, vacuumed 1 0 0, view 1 0 0")
		p.want("select most_common_vals from pg_stats where tablename = 'vacuumed' and attname = 'state'", "{new}")
		p.want("select relname from pg_class where oid > 16383 and pg_stat_get_vacuum_count(reltoastrelid) > 0", "toasted")
		p.want("select pg_stat_get_dead_tuples('pg_largeobject_metadata'::regclass)", "5000")

		p.Stop()
		p.Start()
		p.wantNoRound("a clean restart")
	})
}

func TestRecountDistrustsAnEarlierTerm(t *testing.T) {
	testscope.RareCase(t)
	onEachVersion(t, func(_ *testing.T, p primary) {
		const deadSQL = "select analyze_count, n_dead_tup from pg_stat_user_tables"
		p.app("create table orders as select generate_series(1, 900) i")
		p.switchBack()
		p.round()

		p.app("set track_counts = off; delete from orders where i <= 400") // as on another primary
		p.SQL("alter system set autovacuum = off")
		p.switchBack()
		p.wantNoRound("autovacuum was turned off")
		p.want(deadSQL, "1|0")

		p.SQL("alter system reset autovacuum")
		p.Stop()
		p.Start()
		p.round()
		p.want(deadSQL, "2|400")
	})
}

// trapSQL creates the table trap, whose ANALYZE calls the function f.
const trapSQL = `create table trap as select 1 i;
	create function f(int) returns int immutable language plpgsql as 'begin return 1; end';
	create index on trap (f(i));
	create table other as select 1 i;`

func TestRecountYields(t *testing.T) {
	testscope.RareCase(t)
	onEachVersion(t, func(t *testing.T, p primary) {
		p.app(trapSQL + `create or replace function f(int) returns int immutable language plpgsql as
			'begin loop begin perform pg_sleep(600); exception when query_canceled then end; end loop; end'`)
		p.crash()
		interrupt := func(database, sql string) {
			var wg sync.WaitGroup
			t.Cleanup(wg.Wait)
			wg.Go(func() {
				if r, event := p.round(); !r.progress.Running {
					t.Errorf("the table was given up after %s: %s", sql, event)
				}
			})
			eventually.True(t, "ANALYZE is stuck", func() bool {
				return p.SQL("select count(*) from pg_stat_activity where wait_event = 'PgSleep'") == "1"
			})
			p.SQL("set lock_timeout = '1min'; "+sql, "--dbname="+database)
			wg.Wait()
		}

		interrupt("app", "alter table trap add j int")
		interrupt("postgres", "create database copy template app allow_connections false")
		p.want("select pg_stat_get_analyze_count('other'::regclass)", "1")
		p.crash() // while the work is unfinished
		interrupt("app", "alter table trap add k int")
		p.want("select pg_stat_get_analyze_count('other'::regclass)", "1")
		interrupt("postgres", "drop database app")
		if r, _ := p.round(); !r.note.Done {
			t.Error("the recount has not ended")
		}
	})
}

func TestRecountOfHostileDatabases(t *testing.T) {
	testscope.RareCase(t)
	onEachVersion(t, func(t *testing.T, p primary) {
		p.app(`create role tenant; alter database app owner to tenant; set role tenant;` + trapSQL + `
			create function rise() returns int language sql as 'alter role tenant superuser; select 1';
			create or replace function f(int) returns int immutable language plpgsql as 'begin return public.rise(); end';
			alter table other set (autovacuum_vacuum_insert_threshold = '0x10', autovacuum_enabled = 'YE');
			create view pg_class as select 1;
			alter database app set search_path = public, pg_catalog;
			alter database app set default_transaction_read_only = on`)
		p.SQL("create database raw template template0 encoding sql_ascii locale 'C'")
		p.SQL(`do $$ begin
			for n in 1..450 loop execute format('create table %I as select 1', E'\xff"; ' || n); end loop;
			end $$`, "--dbname=raw")
		p.crash()

		if _, event := p.round(); !strings.Contains(event, "on 1, last on public.trap in database app (SQLSTATE 42501)") {
			t.Errorf("the last event is %q", event)
		}
		p.want("select rolsuper, pg_stat_get_analyze_count('other'::regclass) from pg_roles where rolname = 'tenant'", "f|1")
		if got := p.SQL("select sum(analyze_count) from pg_stat_user_tables", "--dbname=raw"); got != "450" {
			t.Errorf("%s tables were analyzed", got)
		}
	})
}
