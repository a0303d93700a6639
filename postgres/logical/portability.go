package logical

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/compare"
)

// unportableSQL lists the definitions that another server may reject, by reason. Only the server that loads a library
// can tell whether it has all functions.
const unportableSQL = `select current_database()::text, reason, array_agg(distinct name) from (
		select 'functions in C that belong to no extension are only copied if the copy''s PostgreSQL has them in ' || probin,
			proname::text
		from pg_proc p where oid >= 16384 and probin is not null and not exists (select from pg_depend
			where classid = p.tableoid and objid = p.oid and deptype = 'e')
		union all
		select 'PostgreSQL 16 and later cannot create tables that generate a column which is an ordinary one in their parent',
			inhrelid::regclass::text
		from pg_inherits join pg_attribute child on child.attrelid = inhrelid
			join pg_attribute parent on parent.attrelid = inhparent and parent.attname = child.attname
		where child.attgenerated <> '' and parent.attgenerated = ''
	) unportable (reason, name) group by reason order by reason`

// PortabilityWarnings names the objects of the session's database that a copy may be unable to create, apart from its
// extensions. It returns one warning for each reason, or the error of its query.
func PortabilityWarnings(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	rows, _ := conn.Query(ctx, unportableSQL) // CollectRows returns the error
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (string, error) {
		var database, reason string
		var names []string
		err := row.Scan(&database, &reason, &names)
		return fmt.Sprintf("database %s: %s: %s", database, reason, compare.Unquote(strings.Join(names, ", "))), err
	})
}
