-- What pg_upgrade carries over in its own way: roles, databases, and the members and privileges of extensions.
create role clerk login createrole noinherit password 'secret' valid until '2100-01-01';
create role deputy in role pg_monitor;
grant reader to clerk with admin option;
set role clerk;
grant reader to deputy;
reset role;
alter role clerk set search_path = "$user", public, "Other";
alter role deputy set search_path = '';
grant set on parameter log_statement to clerk;
grant execute on function pg_reload_conf, pg_ls_dir(text) to reader;
revoke select on pg_stat_activity from public;
revoke connect on database postgres from public;
grant all on schema public to clerk;
alter default privileges grant all on tables to clerk;

create table parent (id int not null, gone int, name text check (name <> ''));
create unlogged table child (extra serial, primary key (id)) inherits (parent);
alter table parent drop gone, add later int not null default 1;
create view sessions as select pid, state from pg_stat_activity;

create database app owner clerk encoding 'SQL_ASCII' locale 'C' template template0;
alter database app set statement_timeout = '1min';
alter role clerk in database app set datestyle = iso, dmy;
\connect app
create extension pg_stat_statements;
create extension pg_buffercache;
create extension dblink;
create extension earthdistance cascade;
create extension unaccent;
grant execute on function pg_stat_statements_reset to reader;
revoke select on pg_stat_statements from public;
grant create on schema public to clerk;
set role clerk;
create extension hstore;
create extension pg_trgm;
create extension ltree;
create extension btree_gist;
create table booking (room int, during tsrange, tags hstore, exclude using gist (room with =, during with &&));
create index on booking using gin ((tags -> 'name') gin_trgm_ops);
do $$ begin execute format('create table %I ()', E'caf\xe9'); end $$;
