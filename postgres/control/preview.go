package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

// Preview is what a running instance can tell about a change of parameters, beyond what the postgres binary can.
type Preview struct {
	// Reloadable lists the changed parameters of extensions that need no restart, in lower case.
	Reloadable []string      `json:"reloadable,omitempty"`
	Problems   []model.Error `json:"problems,omitempty"` // the change cannot work; Field is the parameter's name
	Warnings   []string      `json:"warnings,omitempty"`
}

// PreviewParameters checks a change of the user's parameters against the instance's libraries and data. What it finds
// is in the Preview; an error means that a query failed.
func (i *Instance) PreviewParameters(ctx context.Context, current, wanted map[string]string) (p Preview, err error) {
	err = i.newSession(ctx, nil, func(ctx context.Context, c *pgx.Conn) error {
		changed := model.ChangedParameters(current, wanted)
		for _, name := range changed {
			check := p.checkData
			if strings.Contains(name, ".") {
				check = p.checkExtension
			}
			if err := check(ctx, c, name, wanted); err != nil {
				return err
			}
		}

		p.Warnings, err = session.Column[string](ctx, c, overridesSQL+" order by 1 limit 10", changed)
		return err
	})
	return p, err
}

// overridesSQL describes the settings of roles and databases that override the parameters named in $1.
const overridesSQL = `select format('%s is overridden by ALTER ROLE or ALTER DATABASE for %s in %s', o.name,
		coalesce('role ' || r.rolname, 'all roles'), coalesce('database ' || d.datname, 'all databases'))
	from pg_db_role_setting s
	cross join lateral (select lower(split_part(unnest(s.setconfig), '=', 1)) as name) o
	left join pg_roles r on r.oid = s.setrole left join pg_database d on d.oid = s.setdatabase
	where o.name = any ($1) and coalesce(r.rolname, '') !~ '^pgctl($|_)'`

// SQLSTATE codes.
const (
	codeInvalidValue = "22023" // invalid_parameter_value
	codeInvalidName  = "42602" // invalid_name: a loaded library has reserved the prefix
)

// checkExtension checks a parameter that only the library which defines it knows.
func (p *Preview) checkExtension(ctx context.Context, c *pgx.Conn, name string, wanted map[string]string) error {
	// A parameter without a loaded library is a placeholder, unless the next restart loads the library.
	var restart bool
	err := c.QueryRow(ctx, `select coalesce((select context = 'postmaster' from pg_settings where lower(name) = $1),
		(select pending_restart from pg_settings where name = 'shared_preload_libraries'))`, name).Scan(&restart)
	if err != nil {
		return err
	}
	if !restart {
		p.Reloadable = append(p.Reloadable, name)
	}

	value := config.Value(wanted, name)
	if value == "" {
		return nil
	}
	// The value lasts until the end of the statement. Parameters that a session cannot set fail with other codes.
	_, err = c.Exec(ctx, "select set_config($1, $2, true)", name, value)
	pgErr, ok := asPgError(err)
	if !ok {
		return err
	}
	if pgErr.Code == codeInvalidValue || pgErr.Code == codeInvalidName {
		problem := model.Invalid(name, "%s", pgErr.Message)
		p.Problems = append(p.Problems, *problem.WithHint("%s", strings.TrimSpace(pgErr.Detail+" "+pgErr.Hint)))
	}
	return nil
}

// checkData checks the parameters that PostgreSQL compares with its data at startup.
func (p *Preview) checkData(ctx context.Context, c *pgx.Conn, name string, wanted map[string]string) error {
	var sql, what, hint string
	limit, known := config.Limit(wanted, name)
	switch {
	case name == "max_prepared_transactions" && known:
		sql = "select quote_literal(gid) from pg_prepared_xacts"
		what = "prepared transactions"
		hint = "finish them with COMMIT PREPARED or ROLLBACK PREPARED"
	case name == "max_replication_slots" && known:
		sql = "select slot_name::text from pg_replication_slots where not temporary"
		what = "replication slots"
		hint = "drop unused ones with pg_drop_replication_slot"
	case name == "wal_level" && !strings.EqualFold(config.Value(wanted, name), "logical"):
		sql = "select slot_name::text from pg_replication_slots where slot_type = 'logical' and not temporary"
		limit = 0
		what = "logical replication slots"
		hint = "drop them with pg_drop_replication_slot"
	default:
		return nil
	}

	names, err := session.Column[string](ctx, c, sql)
	if err != nil || len(names) <= limit {
		return err
	}

	slices.Sort(names)
	const shown = 10
	if len(names) > shown {
		names = append(names[:shown], fmt.Sprintf("and %d more", len(names)-shown))
	}
	problem := model.Errorf(model.CodeRefused, "PostgreSQL would not start with the existing %s: %s",
		what, strings.Join(names, ", "))
	p.Problems = append(p.Problems, *problem.At(name).WithHint("%s", hint))
	return nil
}

// IgnoredSettings returns a message for each parameter in the configuration files whose value PostgreSQL refuses, and
// for each declared one that ALTER ROLE ALL overrides. The session must have loaded the files; see ConfigLoaded.
func (i *Instance) IgnoredSettings(ctx context.Context, declared []string) ([]string, error) {
	// A value that awaits a restart has the same error in pg_file_settings as an invalid one.
	return i.queryStrings(ctx, `select format('%s in %s: PostgreSQL refuses the name or the value',
			f.name, regexp_replace(f.sourcefile, '.*/', ''))
		from pg_file_settings f where f.error is not null and f.sourcefile is not null and f.name is not null
			and not `+config.NamesObjectSQL+`
			and lower(f.name) not in (select lower(name) from pg_settings where pending_restart)
		union all `+overridesSQL+` and s.setrole = 0 and s.setdatabase = 0 order by 1`, declared)
}
