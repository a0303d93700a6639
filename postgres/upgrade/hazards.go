package upgrade

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pubsub"
)

// droppedRolesSQL finds the roles that pg_init_privs has kept through REASSIGN OWNED and DROP ROLE, as it does before
// 17. The repair puts the extension's present owner in their place.
const droppedRolesSQL = `
	select 'dropped role', id::text, format('pg_init_privs still names it, which fails pg_upgrade; '
		'as a superuser in database %I, run: UPDATE pg_init_privs SET initprivs = ARRAY('
		'SELECT regexp_replace(a::text, %2$L, %3$L, ''g'')::aclitem FROM unnest(initprivs) a) WHERE initprivs::text ~ %2$L',
		current_database(), '[[:<:]]' || id || '[[:>:]]', coalesce(min(extowner), 10)::regrole)
	from pg_init_privs p left join pg_depend on classid = classoid and objid = objoid and deptype = 'e'
		left join pg_extension e on e.oid = refobjid,
		aclexplode(nullif(initprivs, '{}')), unnest(array[grantor, grantee]) id
	where id <> 0 and id not in (select oid from pg_roles) group by id order by id`

// findHazards returns what the catalog of a database says would fail in an upgrade or after it.
func findHazards(ctx context.Context, conn *pgx.Conn, from, to int) (all []model.Difference, err error) {
	queries := []string{droppedRolesSQL}
	if from < pubsub.GeneratedIdentityMajor && to >= pubsub.GeneratedIdentityMajor {
		queries = append(queries, pubsub.GeneratedIdentitiesSQL)
	}

	d := model.Difference{Database: conn.Config().Database}
	for _, query := range queries {
		rows, _ := conn.Query(ctx, query) // rows has the error
		_, err := pgx.ForEachRow(rows, []any{&d.Kind, &d.Object, &d.Error}, func() error {
			all = append(all, d)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}
