-- One object of most kinds, and the expressions that a dump or a newer version prints in another way.
create extension citext;
create extension tcn;
create extension postgres_fdw;
create type mood as enum ('calm');
create type pair as (a int, b text);
create type span as range (subtype = float8);
create domain positive as int not null default 1 check (value > 0);
create collation plain from "C";
create text search configuration words (copy = english);

create table item (
	id serial primary key,
	name varchar(20) default 'a b' check (name in ('a b', 'c')),
	price numeric check (price between 0 and 9 and price <> 5),
	doubled numeric generated always as (price * 2) stored,
	at timestamptz default current_timestamp,
	utc timestamp default (now() at time zone 'utc'),
	extra json,
	system_user citext
) with (fillfactor = 90, toast.autovacuum_enabled = off);
create index on item (lower(name)) where name in ('c', 'd');
create statistics item_names on id, name from item;
comment on table item is 'version 6';
insert into item (price) values (1.0);
create table queue (id int generated always as identity, item int references item);
create table line (id int primary key, item int references item) partition by range (id);
create table line_1 partition of line for values from (0) to (10);
create table remark (line int references line);

create view cheap as select id from item where (price < 3 or id = 1) and id > 0;
create view mixed as
	select 'a' kind, extract(year from at), current_user, (select 1), exists (select 1 from queue where item = i.id)
	from item i union all select 'b', null, null, 2, true order by 1;
create view joined as
	with recursive n (i) as (values (1) union all select i + 1 from n where i < 3)
	select id, count(*) over (partition by name), trim(name), item.* is null whole
	from item join queue using (id), n, lateral unnest(array[1]) with ordinality u;
create materialized view totals as select id, name, count(*) from item group by id;
grant select on totals to reader;
grant all on queue to reader;

create function echo(json json) returns json language sql as 'select $1';
create function prices(n int default 1) returns numeric begin atomic select sum(price) from item where id > n; end;
create function touch() returns trigger language plpgsql as 'begin return new; end';
create aggregate total(int) (sfunc = int4pl, stype = int, initcond = 0);
create operator === (function = int4eq, leftarg = int, rightarg = int);
create trigger touch before update on item for each row when (old.name <> new.name) execute function touch();
create trigger touch after update on line for each row execute function touch();
create rule keep as on delete to queue do instead update item set price = 0 where id = old.item;
create policy own on item to reader using (id in (select item from queue));
create publication feed for table item (id) where (id > 0);
create server far foreign data wrapper postgres_fdw;
create user mapping for reader server far options (password 'other');
create foreign table remote (id int) server far;
alter default privileges grant select on tables to reader;
select lo_from_bytea(4711, convert_to(repeat('x', 2100000), 'UTF8'));
