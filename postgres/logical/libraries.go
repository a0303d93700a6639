package logical

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// librariesSQL lists the libraries of the functions in C that no extension brings, with the names of those.
const librariesSQL = `select current_database()::text, probin, array_agg(distinct proname::text) from pg_proc p
	where oid >= 16384 and probin is not null and not exists (select from pg_depend
		where classid = p.tableoid and objid = p.oid and deptype = 'e')
	group by probin order by probin`

// LibraryWarnings returns one for each library that a copy of the session's database needs apart from its extensions,
// or the error of its query. Only the server that loads a library can tell whether it has all functions.
func LibraryWarnings(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	rows, _ := conn.Query(ctx, librariesSQL) // CollectRows returns the error
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (string, error) {
		var database, library string
		var functions []string
		err := row.Scan(&database, &library, &functions)
		return fmt.Sprintf("database %s: functions in C that belong to no extension are only copied if the copy's "+
			"PostgreSQL has them in %s: %s", database, library, some(functions)), err
	})
}
