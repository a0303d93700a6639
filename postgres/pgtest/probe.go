package pgtest

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ProbeOwner is the ordinary role that creates [ProbeSchema]. It must own the database.
const ProbeOwner = "clerk"

// ProbeSchema calls a function from each place where an owner can put code. The function only writes to the server's
// log who has run it; [CheckProbes] reads that. Each table has a primary key and rows, so that any feature can copy it.
//
// A call counts as confined if the session is the owner's own, or if PostgreSQL would refuse to change its role.
const ProbeSchema = `
	create function public.who(place text) returns int immutable language plpgsql as $$
	declare
		state text := 'confined';
	begin
		if session_user <> current_user then
			begin
				perform pg_catalog.set_config('role', pg_catalog.current_setting('role'), true);
				state := 'unconfined';
			exception when insufficient_privilege then
			end;
		end if;
		raise log 'PROBE % as % %', place, current_user, state;
		return 0;
	end $$;
	create function public.noted() returns trigger language plpgsql
		as $$ begin perform public.who(tg_argv[0]); return new; end $$;

	-- These shadow built-in functions for a session with a careless search path.
	create function public.quote_ident(name) returns text language sql as $$ select public.who('shadow')::text $$;
	create function public.md5(varchar) returns text language sql as $$ select public.who('shadow')::text $$;

	create domain public.watched as int check (public.who('domain') + coalesce(value, 0) >= 0);
	create function public.takes(public.watched[] default '{1}') returns int language sql as 'select 1';
	create table public.typed (id int primary key, w public.watched, ws public.watched[] default '{1}');

	-- The catalog keeps the default of a column that is added later as a value of its type.
	create type public.mood as enum ('calm');
	create function public.as_json(public.mood) returns json language sql as $$ select to_json(public.who('cast')) $$;
	create cast (public.mood as json) with function public.as_json(public.mood);
	alter table public.typed add mood public.mood default 'calm';

	create table public.checked (id int primary key check (public.who('check') < id),
		filled int default public.who('default'),
		derived int generated always as (id + public.who('generated')) stored);

	create table public.planned (id int primary key);
	create index on public.planned ((id + public.who('index'))) where id > public.who('plan');
	create statistics public.estimated on (id + public.who('statistics')) from public.planned;

	create table public.parted (id int, n int) partition by list ((n * public.who('partition')));
	create table public.parted_0 partition of public.parted (primary key (id)) for values in (0);

	create table public.triggered (id int primary key);
	create trigger on_row before insert or update on public.triggered
		for each row when (public.who('condition') = 0) execute function public.noted('trigger');
	create constraint trigger on_commit after insert on public.triggered deferrable initially deferred
		for each row execute function public.noted('deferred');
	create trigger on_truncate before truncate on public.triggered execute function public.noted('truncate');
	alter table public.triggered enable always trigger on_row, enable always trigger on_commit,
		enable always trigger on_truncate;

	create table public.ruled (id int primary key);
	create rule noted as on delete to public.ruled do also select public.who('rule');
	alter table public.ruled enable always rule noted;

	create view public.viewed as select public.who('view'), '{1}'::public.watched[] from public.planned;
	create materialized view public.materialized as select id + public.who('refresh') n from public.planned;
	` + ProbeRows + `
	refresh materialized view public.materialized;`

// ProbeRows adds a row to each table of [ProbeSchema].
const ProbeRows = `
	insert into public.typed select count(*) + 1, 1 from public.typed;
	insert into public.checked select count(*) + 1 from public.checked;
	insert into public.planned select count(*) + 1 from public.planned;
	insert into public.parted select count(*) + 1, 1 from public.parted;
	insert into public.triggered select count(*) + 1 from public.triggered;
	insert into public.ruled select count(*) + 1 from public.ruled;`

// ProbePolicy adds a table whose policy applies to its owner too, and hides one of its two rows. It is apart from
// [ProbeSchema], because logical replication cannot write to such a table as the owner.
const ProbePolicy = `
	create table public.guarded (id int primary key);
	insert into public.guarded values (1), (2);
	create policy first on public.guarded using (id + public.who('policy') = 1) with check (true);
	alter table public.guarded enable row level security, force row level security;`

// powerless begins the name of the role as which compare.Respell parses definitions.
const powerless = "pgctl_parser_"

var probeLine = regexp.MustCompile(`PROBE (\w+) as (\w+) (\w+)`)

// CheckProbes fails the test if a server's log has a call of [ProbeSchema] with more rights than those of ProbeOwner.
// It returns the places from which there were calls, sorted.
func CheckProbes(t testing.TB, log string) (places []string) {
	t.Helper()
	called := map[string]bool{}
	wrong := map[string]bool{}
	for _, m := range probeLine.FindAllStringSubmatch(log, -1) {
		line, place := m[0], m[1]
		user, state := m[2], m[3]
		called[place] = true
		if (user != ProbeOwner && !strings.HasPrefix(user, powerless)) || state != "confined" {
			wrong[line] = true
		}
	}

	if len(wrong) > 0 {
		t.Errorf("code of %s has run with other rights: %q", ProbeOwner, slices.Sorted(maps.Keys(wrong)))
	}
	return slices.Sorted(maps.Keys(called))
}
