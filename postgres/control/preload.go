package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"
)

// preloadSQL returns each value of session_preload_libraries that applies to clients, with its origin. The agent's own
// sessions override the parameter, so pg_settings does not show it.
const preloadSQL = `(select setting, regexp_replace(sourcefile, '.*/', '') from pg_file_settings
		where lower(name) = 'session_preload_libraries' and error is null order by seqno desc limit 1)
	union all
	(select substr(c, strpos(c, '=') + 1), format('ALTER ROLE or ALTER DATABASE for %s in %s',
			coalesce('role ' || r.rolname, 'all roles'), coalesce('database ' || d.datname, 'all databases'))
		from pg_db_role_setting s cross join lateral unnest(s.setconfig) c
		left join pg_roles r on r.oid = s.setrole left join pg_database d on d.oid = s.setdatabase
		where lower(split_part(c, '=', 1)) = 'session_preload_libraries' and coalesce(r.rolname, '') !~ '^pgctl($|_)'
		order by s.setrole, s.setdatabase limit 100)`

// LoginBlocker describes a value of session_preload_libraries that names a library which this host lacks. Every login
// to which it applies fails. The result is "" if there is none, or if it depends on a custom dynamic_library_path.
func (i *Instance) LoginBlocker(ctx context.Context) (blocker string, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		rows, _ := c.Query(ctx, "select *, current_setting('dynamic_library_path') from ("+preloadSQL+") s")
		var value, origin, searchPath string
		_, err := pgx.ForEachRow(rows, []any{&value, &origin, &searchPath}, func() error {
			for name := range strings.SplitSeq(value, ",") {
				name = strings.Trim(name, `" `)
				if blocker == "" && i.lacksLibrary(name, searchPath) {
					blocker = fmt.Sprintf("session_preload_libraries names the missing library %.100q; it is set by %s",
						name, origin)
				}
			}
			return nil
		})
		return err
	})
	return blocker, err
}

// lacksLibrary reports whether PostgreSQL certainly finds no library of that name.
func (i *Instance) lacksLibrary(name, searchPath string) bool {
	if name == "" {
		return false
	}

	if rest, ok := strings.CutPrefix(name, "$libdir/"); ok || !strings.Contains(name, "/") {
		dir := libraryDir(i.Version)
		if dir == "" || searchPath != "$libdir" {
			return false
		}
		name = dir + "/" + rest
	}

	missing := func(path string) bool {
		_, err := i.Files().Stat(path)
		return errors.Is(err, fs.ErrNotExist)
	}
	return filepath.IsAbs(name) && missing(name) && missing(name+".so")
}
