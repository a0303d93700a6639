-- Inserts, updates and deletes rows in each table of the schema public that takes generated ones.
do $$
declare
	t record;
	id bigint;
	inserted tid;
	tables int := 0;
	changed int := 0;
begin
	for t in
		select c.oid::regclass as name,
			string_agg(quote_ident(attname), ', ' order by attnum) as columns,
			string_agg(format('(%s)::%s', coalesce(parent, case
				when typname = 'int2' then '$1 % 30000'
				when typcategory = 'N' then '$1'
				when typcategory = 'D' then 'clock_timestamp()'
				when typcategory = 'B' then 'true'
				else 'md5($1::text)' end), format_type(atttypid, atttypmod)), ', ' order by attnum) as generated
		from pg_class c
			join pg_attribute a on attrelid = c.oid and attnum > 0
			join pg_type on pg_type.oid = atttypid,
			lateral (select min(format('select max(%I) from %s', p.attname, confrelid::regclass)) as parent
				from pg_constraint join pg_attribute p on (p.attrelid, p.attnum) = (confrelid, confkey[1])
				where conrelid = c.oid and conkey = array[a.attnum]) _
		where relkind = 'r' and relnamespace = 'public'::regnamespace and not exists (
			select from pg_attrdef where (adrelid, adnum) = (c.oid, attnum) and pg_get_expr(adbin, adrelid) ~ '^nextval')
		group by c.oid order by c.oid
	loop
		tables := tables + 1;
		id := nextval('churn');
		begin
			execute format('insert into %s (%s) select %s returning ctid', t.name, t.columns, t.generated)
				into inserted using id;
			execute format('delete from %s where ctid = $1', t.name) using inserted;
			execute format('insert into %s (%s) select %s returning ctid', t.name, t.columns, t.generated)
				into inserted using id + 1;
			execute format('update %s set (%s) = row(%s) where ctid = $2', t.name, t.columns, t.generated)
				using id + 2, inserted;
			changed := changed + 1;
		exception when integrity_constraint_violation or data_exception then
			null;
		end;
	end loop;
	assert changed > 0.8 * tables, format('only %s of %s tables took rows', changed, tables);
end $$;
