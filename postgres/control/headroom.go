package control

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/session"
)

// Headroom is the use of an instance's connections and IDs.
type Headroom struct {
	Connections []model.ConnectionUse // the limits that are more than half used, the fullest first; at most 100
	IDs         model.IDUse           // it has a Holder only if it is low
	LowestLimit int                   // of all limits on connections above 0
}

// headroomSQL counts as PostgreSQL does at a login. Superusers have no limit of their own, but use up the others. An
// invalid database, whose limit is -2, does not count toward wraparound.
const headroomSQL = `with a as materialized (
		select usesysid, datid, state, application_name, client_addr from ` + activitySQL + `
		where backend_type = 'client backend'),
	limits (scope, "name", role_id, database_id, "limit") as (
		select 'instance', '', null::oid, null::oid, current_setting('max_connections')::int
			- current_setting('superuser_reserved_connections')::int
			- coalesce(current_setting('reserved_connections', true), '0')::int
		union all select 'database', datname::text, null, oid, datconnlimit from pg_database where datconnlimit >= 0
		union all select 'role', rolname::text, oid, null, rolconnlimit from pg_authid
			where rolconnlimit >= 0 and rolcanlogin and not rolsuper)
	select json_build_object(
	'connections', array(select to_json(x) from (
		select scope, "name", "limit", used, (select to_json(h) from (
			select pg_get_userbyid(usesysid) "role", count(*), count(*) filter (where state = 'idle') idle,
				mode() within group (order by application_name) application,
				mode() within group (order by host(client_addr)) client
			from a where ` + withinLimitSQL + ` and pg_get_userbyid(usesysid) not in ` + ownRolesSQL + `
			group by usesysid order by 2 desc, 1 limit 1) h) holder
		from limits, lateral (select count(*) used from a where ` + withinLimitSQL + `) u
		where 2 * used >= "limit"
		order by least((used + 1.0) / ("limit" + 1.0), 1) desc, scope <> 'instance', used desc, "name" limit 100) x),
	'lowest', (select min("limit") from limits where "limit" > 0),
	'oldest', (select to_json(d) from (
		select datname "name", greatest(age(datfrozenxid), mxid_age(datminmxid)) age,
			mxid_age(datminmxid) > age(datfrozenxid) multixact
		from pg_database where datconnlimit <> -2 order by 2 desc, 1 limit 1) d))`

const withinLimitSQL = `(scope = 'instance' or usesysid = role_id or datid = database_id)`

// OldHorizon is the age, in transactions, from which Headroom blames a holder for the lack of IDs.
const OldHorizon = 1_000_000_000

// holderSQL finds what holds the horizon, given the least age, and whether multixacts are concerned. The rank puts
// causes before their effects: every snapshot is as old as the oldest running transaction, and the members' slots pass
// on the horizons of their copies of logical slots. No view shows who holds an old multixact, so a transaction is
// blamed for that if it has written and has been open for an hour.
const holderSQL = `select coalesce((select to_json(h) from (
		select 1 "rank", 'prepared' kind, gid "name", database::text, 0 pid, age(transaction), prepared since
			from pg_prepared_xacts
		union all select 2, 'session', usename, '', pid, age(backend_xid), xact_start
			from pg_stat_activity where backend_xid is not null
		union all select case when slot_name ~ '^pgctl_[a-z0-9]{8}$' then 5 else 3 end, 'slot', slot_name, '', active_pid,
			greatest(age(xmin), age(catalog_xmin)), null from pg_replication_slots
		union all select 4, 'session', usename, '', pid, age(backend_xmin), null from pg_stat_activity
			where backend_type = 'client backend' and pid not in (select pid from pg_stat_progress_vacuum)
		union all select 6, 'standby', application_name, '', pid, age(backend_xmin), null from pg_stat_replication
	) h where age >= %d or %t and since < now() - interval '1 h' order by "rank", age desc, "name" limit 1), '{}')`

// Headroom measures the use of connections and IDs. It needs neither, since it reads in the agent's session. It fails
// at once if a catalog is locked.
func (i *Instance) Headroom(ctx context.Context) (Headroom, error) {
	var found struct {
		Connections []model.ConnectionUse `json:"connections"`
		Lowest      int                   `json:"lowest"`
		Oldest      struct {
			Name      string `json:"name"`
			Age       int64  `json:"age"`
			Multixact bool   `json:"multixact"`
		} `json:"oldest"`
	}
	if err := i.queryJSON(ctx, &found, "pgctl_headroom", headroomSQL); err != nil {
		return Headroom{}, err
	}

	const million = 1_000_000
	ids := model.IDUse{
		Database:  found.Oldest.Name,
		Multixact: found.Oldest.Multixact,
		Left:      (model.IDsLeft(found.Oldest.Age) + million - 1) / million,
	}
	if ids.Low() {
		name := fmt.Sprintf("pgctl_holder_%t", ids.Multixact)
		if err := i.queryJSON(ctx, &ids.Holder, name, fmt.Sprintf(holderSQL, OldHorizon, ids.Multixact)); err != nil {
			return Headroom{}, err
		}
	}
	return Headroom{Connections: found.Connections, IDs: ids, LowestLimit: found.Lowest}, nil
}

// queryJSON decodes the one value that sql returns, which it prepares under name. It must not cost the agent its
// session or keep it waiting, so it gives up on a lock, and leaves a slow query running.
func (i *Instance) queryJSON(ctx context.Context, into any, name, sql string) error {
	statement := session.Statement{
		Name:  name,
		Setup: session.InMemory + "set local lock_timeout = 1; set local statement_timeout = 500; ",
		SQL:   sql,
	}

	var text []byte
	err := i.patientSession(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return statement.Scan(ctx, c, &text)
	})
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}
