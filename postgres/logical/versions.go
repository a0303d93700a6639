package logical

import (
	"context"
	"slices"

	"github.com/pgctl/pgctl/postgres/compare"
	"github.com/pgctl/pgctl/postgres/session"
)

// memberTable is a table that belongs to an extension.
type memberTable struct {
	Extension, Version string
	Name               string // without the schema, which can be chosen
	Qualified          string
	Columns            []string
}

const memberTablesSQL = `select extname::text, extversion, relname::text, c.oid::regclass::text,
		array(select attname::text from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
			order by attnum)
	from pg_extension e join pg_depend on refclassid = e.tableoid and refobjid = e.oid and deptype = 'e'
		join pg_class c on classid = c.tableoid and objid = c.oid
	where relkind = 'r' and ` + readableSQL + ` and not row_security_active(c.oid) order by 1, 3`

// checkExtensions refuses a version of an extension whose tables cannot take the rows of the other. It tries all
// databases before the first is copied, which may take hours.
func (c *copier) checkExtensions(ctx context.Context) error {
	for _, database := range c.Databases {
		p, err := c.servers.openForJob(ctx, database)
		if err != nil {
			return err
		}
		err = p.checkExtensions(ctx, c.SkipExtensions)
		p.close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (p pair) checkExtensions(ctx context.Context, skipped []string) error {
	tables, err := structs[memberTable](ctx, p.from, memberTablesSQL)
	if err != nil {
		return err
	}
	tables = slices.DeleteFunc(tables, func(t memberTable) bool { return slices.Contains(skipped, t.Extension) })

	var successors []memberTable
	for n, t := range tables {
		if n == 0 || t.Extension != tables[n-1].Extension {
			successors, err = p.to.tryOtherVersion(ctx, t.Extension, t.Version)
			if err != nil && !isRejection(err) { // the copy reports an extension that cannot be created
				return err
			}
		}
		if err := p.from.checkSuccessor(ctx, t, successors); err != nil {
			return err
		}
	}
	return nil
}

// tryOtherVersion returns the tables that CREATE EXTENSION would make, or none if it would create the given version.
func (c *client) tryOtherVersion(ctx context.Context, extension, version string) ([]memberTable, error) {
	differs, err := scalar[bool](ctx, c,
		"select exists (select from pg_available_extensions where name = $1 and default_version <> $2)", extension, version)
	if !differs {
		return nil, err
	}

	defer c.rollBack(ctx)
	err = c.exec(ctx, "begin; set local search_path = public; create extension if not exists "+session.Quote(extension)+
		" cascade; set local search_path = pg_catalog")
	if err != nil {
		return nil, err
	}
	return structs[memberTable](ctx, c, memberTablesSQL)
}

// checkSuccessor refuses t if it has rows, and columns that its namesake among the successors lacks.
func (c *client) checkSuccessor(ctx context.Context, t memberTable, successors []memberTable) error {
	n := slices.IndexFunc(successors, func(s memberTable) bool { return s.Extension == t.Extension && s.Name == t.Name })
	if n < 0 {
		return nil
	}
	next := successors[n]
	lost := slices.DeleteFunc(slices.Clone(t.Columns), func(c string) bool { return slices.Contains(next.Columns, c) })
	if len(lost) == 0 {
		return nil
	}

	if used, err := scalar[bool](ctx, c, "select exists (table only "+t.Qualified+")"); !used {
		return err
	}
	return refused("extension %s of database %s changes from version %s to %s, whose table %s lacks the columns %s; "+
		"install the same version for both sides",
		t.Extension, c.database, t.Version, next.Version, compare.Unquote(t.Qualified), some(lost))
}
