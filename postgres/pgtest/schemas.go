package pgtest

// BaseType creates the base type code, and the table coded with a row. It needs a superuser.
const BaseType = `
	set client_min_messages = warning;
	create type code;
	create function code_in(cstring) returns code language internal strict immutable as 'textin';
	create function code_out(code) returns cstring language internal strict immutable as 'textout';
	create type code (input = code_in, output = code_out, like = text);
	create table coded as select 'a'::code c;
	grant select on coded to public;`

// LateColumns creates the table event, and heirs whose columns have another order than pg_dump gives them. They have
// all that parents must agree on.
const LateColumns = `
	set client_min_messages = warning;
	create table event (id int primary key, gone int);
	create table login (who text not null default E'\nINHERITS (', size int generated always as (length(who)) stored,
		primary key (id)) inherits (event);
	create table audited (id int primary key, level int) inherits (login);
	alter table event drop gone, add note varchar(9) collate "C" default 'none' check (note <> ''),
		add twice int generated always as (id * 2) stored;
	alter table event alter note set storage external;
	alter table login add place text;
	insert into login (id, who) values (1, 'a');
	insert into audited (id, who, level, place) values (2, 'b', 3, 'c');`
