package pubsub

import (
	"errors"
	"fmt"
)

// member is a table on the publisher that holds rows of a published one: that table itself, or a partition or an
// inheritance child at any depth. The chunks of a hypertable are such children.
type member struct {
	OID      int64
	Name     string // SCHEMA.TABLE
	SentAs   string // its own name or that of a partitioned table; empty if it is not published
	Logged   bool   // it is neither unlogged nor foreign
	Filtered bool   // the publication has a row filter for it

	// These go by the publisher's statistics, since a table that only gets inserts is safe.
	ChangedByValue bool // rows were updated or deleted that only the values of all their columns identify
	OmitsToasted   bool // rows were updated whose untouched large values are not in the WAL
}

// membersSQL runs on 12 and later. Without publish_via_partition_root, pg_publication_tables has only partitions, and
// for a whole database or schema only the logged ones.
const membersSQL = `
	with recursive listed as (select c.oid, nspname || '.' || relname as name, to_jsonb(t)->>'rowfilter' as rowfilter
			from pg_publication_tables t join pg_namespace n on nspname = schemaname
			join pg_class c on relnamespace = n.oid and relname = tablename where pubname = $1),
		named as (select prrelid from pg_publication_rel join pg_publication p on p.oid = prpubid where pubname = $1),
		tree (relid, via) as (
			select oid, oid from listed
			union select prrelid, null from named
			union select pg_partition_root(oid)::oid, null from listed where not exists (table named)
			union select inhrelid, case when relispartition then via end
				from tree join pg_inherits on inhparent = relid join pg_class on oid = inhrelid)
	select distinct on (c.oid) c.oid::bigint, nspname || '.' || relname, coalesce(listed.name, ''),
		relkind = 'r' and relpersistence = 'p', rowfilter is not null,
		relreplident = 'f' and not exists (select from pg_index where indrelid = c.oid and indisprimary)
			and (pubupdate and pg_stat_get_tuples_updated(c.oid) > 0 or pubdelete and pg_stat_get_tuples_deleted(c.oid) > 0),
		relreplident <> 'f' and pubupdate and pg_stat_get_tuples_updated(c.oid) > 0
			and case when rowfilter is null then false else coalesce(pg_relation_size(reltoastrelid), 0) > 0 end
	from tree join pg_class c on c.oid = relid join pg_namespace n on n.oid = relnamespace
		left join listed on listed.oid = via, pg_publication
	where pubname = $1 and relkind <> 'p' and relpersistence <> 't' order by c.oid, via`

// inexactColumnSQL names a column of the table c by which an apply worker cannot tell rows apart, unless c has a key.
// A B-tree operator class has an equalimage function if its equal values are the same. interval had one by mistake.
const inexactColumnSQL = `(select min(attname::text) from pg_attribute join pg_type d on d.oid = atttypid
		join pg_type t on t.oid = case when d.typtype = 'd' then d.typbasetype
			when d.typcategory = 'A' then d.typelem else d.oid end
	where attrelid = c.oid and attnum > 0 and attgenerated = ''
		and not exists (select from pg_index where indrelid = c.oid and (indisprimary or indisreplident))
		and (t.oid = 'interval'::regtype or attcollation in (select oid from pg_collation where not collisdeterministic)
			or not (t.typtype = 'e' or t.oid = any ('{varchar, cidr, float4, float8}'::regtype[])
				or t.oid = 'numeric'::regtype and greatest(atttypmod, d.typtypmod) >= 0
				or t.oid in (select amproclefttype from pg_amproc
					where amproc in ('btequalimage'::regproc, 'btvarstrequalimage'::regproc)))))`

// shortfalls says which rows do not arrive as they are, even while the workers run without an error.
func (p Publisher) shortfalls(up upstream, members []member, targets []target, copied history) error {
	var all []error
	add := func(format string, args ...any) { all = append(all, fmt.Errorf(format, args...)) }

	sent := map[string]bool{}
	local := byName(targets)
	for _, m := range members {
		sent[m.Name] = m.SentAs != ""
		switch t := local[m.SentAs]; {
		case !m.Logged:
			add("table %s is unlogged or foreign on the publisher, so its changes are not sent", m.Name)
		case m.SentAs == "":
			add("the publication lacks table %s, a child of a published table", m.Name)
		case copied.Partitions[m.OID] == partitionIncomplete:
			add("partition %s had rows before it was attached or logged, so the subscription may lack them; %s",
				m.Name, Resynchronize)
		case m.Filtered && p.Declared != nil:
			add("the publication has an undeclared row filter on table %s", m.SentAs)
		case m.Filtered && m.OmitsToasted:
			add("an UPDATE that moves a row of table %s into the row filter loses its large values; "+
				"set REPLICA IDENTITY FULL on the publisher", m.Name)
		case m.ChangedByValue && t.InexactColumn != "":
			add("UPDATE and DELETE can fail or hit the wrong row of table %s, since column %s has no exact equality; "+
				"give the table a primary key", t.Name, t.InexactColumn)
		}
	}

	for _, name := range p.Declared {
		if up.Tables[name] == 0 && !sent[name] { // a declared partition is sent as its declared parent
			add("the publication lacks table %s; see the status of the publisher", name)
		}
	}
	for _, t := range targets {
		if t.Unlogged && up.Tables[t.Name] != 0 {
			add("table %s or a partition of it is unlogged in the subscriber, so a crash or failover empties it", t.Name)
		}
	}
	return errors.Join(all...)
}

func byName(targets []target) map[string]target {
	all := map[string]target{}
	for _, t := range targets {
		all[t.Name] = t
	}
	return all
}
