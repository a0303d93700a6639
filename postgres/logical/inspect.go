package logical

import (
	"context"
	"fmt"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/compare"
)

// Inspection describes a server that is about to be copied.
type Inspection struct {
	Address    model.Address // of its primary
	Version    int           // server_version_num
	Bytes      int64         // of Databases
	Databases  []string
	Extensions Extensions
	Settings   compare.Settings
	Code       []OwnersCode // of each database

	Obstacles []string // what rules the copy out, each with its fix
	Losses    []string // data that will not come along
	Warnings  []string
	XIDNotes  []string // those of the warnings that name columns with transaction IDs
	// Identities has advice with the SQL that lets further tables be replicated. In an upgrade, pgctl runs that itself.
	Identities []string
}

// Inspect examines the given databases of a server, or all if there are none. It changes nothing. It returns
// model.CodeUnavailable if it reaches no primary. What rules the copy out is no error, but one of the Obstacles.
func Inspect(ctx context.Context, server Server, databases []string) (s Inspection, err error) {
	c, err := server.primary(ctx)
	if err != nil {
		return s, err
	}
	defer c.close()

	s.Address = c.server.Addresses[0]
	s.Version = c.version
	if c.major() < OldestMajor {
		s.Obstacles = []string{fmt.Sprintf("it runs PostgreSQL %d, and %d or later is needed", c.major(), OldestMajor)}
		return s, nil
	}

	all := len(databases) == 0
	if all {
		databases, err = column(ctx, c, databasesSQL+" and "+copyableSQL+" order by 1")
		if err != nil {
			return s, err
		}
		if err := note(ctx, c, &s.Losses, "templates and closed databases are not copied: %s",
			databasesSQL+" and not "+copyableSQL); err != nil {
			return s, err
		}
	}

	for _, name := range databases {
		err := c.in(ctx, name, func(c *client) error { return s.addDatabase(ctx, c, all) })
		if isDenied(err) {
			s.Obstacles = append(s.Obstacles, fmt.Sprintf("cannot connect to database %s: %v; see --database", name, err))
		} else if err != nil {
			return s, err
		}
	}

	err = s.addServer(ctx, c)
	return s, err
}

// Consents returns what needs consent before a subscriber of that major version may apply changes.
func (s *Inspection) Consents(major int) (all []model.Difference) {
	for _, code := range s.Code {
		all = append(all, code.Consents(major)...)
	}
	return all
}

// note adds a message to a list if a query returns any names.
func note(ctx context.Context, c *client, list *[]string, format, query string, args ...any) error {
	names, err := column(ctx, c, query, args...)
	if len(names) > 0 {
		*list = append(*list, fmt.Sprintf(format, some(names)))
	}
	return err
}

// finding is a query for note.
type finding struct {
	list          *[]string
	format, query string
}

func (s *Inspection) addServer(ctx context.Context, c *client) (err error) {
	if len(s.Databases)+len(s.Obstacles) == 0 {
		s.Obstacles = append(s.Obstacles, "it has no database with tables")
	} else if len(s.Databases) > 0 {
		if r, err := c.server.dial(ctx, s.Databases[0], migration().InWALSender()); err != nil {
			s.Obstacles = append(s.Obstacles, fmt.Sprintf("the role cannot replicate; it needs REPLICATION: %v", err))
		} else {
			r.close()
		}
	}

	for _, f := range []finding{
		{&s.Obstacles, "wal_level is %s; set it to logical, and restart", `select setting from pg_settings
			where name = 'wal_level' and setting <> 'logical'`},
		{&s.Obstacles, "each database needs a slot and a WAL sender; raise %s", fmt.Sprint(`select name from (values
			('max_replication_slots', (select count(*) from pg_replication_slots)),
			('max_wal_senders', (select count(*) from pg_stat_replication))) v (name, used)
			where current_setting(name)::int - used < `, len(s.Databases))},
		{
			&s.Warnings, "without %s, nothing bounds the WAL that the slots retain while the cluster is down",
			`select name from lower('max_slot_wal_keep_size') name where coalesce(current_setting(name, true), '-1') = '-1'`,
		},
		{&s.Warnings, "passwords cannot be read, so these roles have none unless spec.users lists them: %s", `select
			rolname::text from pg_roles
			where rolcanlogin and not rolsuper and not has_table_privilege('pg_authid', 'select') order by 1`},
		{&s.Warnings, "a cutover with --reverse fails unless the role %s may create subscriptions", `select current_user::text
			where current_setting('is_superuser') = 'off'
			and not exists (select from pg_roles where rolname = 'pg_create_subscription' and pg_has_role(oid, 'usage'))`},
		{
			&s.Warnings, "the objects of these tablespaces go to the default one: %s",
			"select spcname::text from pg_tablespace where oid >= 16384",
		},
		{&s.Warnings, "logical replication slots are not copied: %s", `select slot_name::text from pg_replication_slots
			where slot_type = 'logical' and not starts_with(slot_name, '` + model.LinkPrefix + "')"},
	} {
		if err := note(ctx, c, f.list, f.format, f.query); err != nil {
			return err
		}
	}

	s.Settings, err = c.settings(ctx)
	return err
}

func (s *Inspection) addDatabase(ctx context.Context, c *client, optional bool) error {
	var owner bool
	var size int64
	err := c.QueryRow(ctx, `select pg_has_role(datdba, 'usage') and has_database_privilege(oid, 'create'),
		pg_database_size(oid) from pg_database where datname = current_database()`).Scan(&owner, &size)
	if err != nil {
		return err
	}
	tables, err := c.tables(ctx, "")
	if err != nil || (optional && !owner && c.database == "postgres" && len(tables) == 0) {
		return err
	}

	extensions, err := ReadExtensions(ctx, c.Conn)
	if err != nil {
		return err
	}
	xidNotes, err := c.xidNotes(ctx)
	if err != nil {
		return err
	}

	unportable, err := PortabilityWarnings(ctx, c.Conn)
	if err != nil {
		return err
	}
	code, err := ReadOwnersCode(ctx, c.privileged())
	if err != nil {
		return err
	}

	s.Databases = append(s.Databases, c.database)
	s.Code = append(s.Code, code)
	s.Bytes += size
	s.Extensions = append(s.Extensions, extensions...)
	s.Warnings = slices.Concat(s.Warnings, xidNotes, unportable)
	s.XIDNotes = append(s.XIDNotes, xidNotes...)

	var d Inspection
	if !owner {
		d.Obstacles = []string{"the role must be a member of its owner"}
	}
	add := func(list *[]string, format string, selected func(table) bool) {
		if names := namesOf(tables, selected); len(names) > 0 {
			*list = append(*list, fmt.Sprintf(format, some(names)))
		}
	}
	add(&d.Obstacles, "the role must be a member of the owners of these tables, and exempt from their row security: %s",
		func(t table) bool { return !t.Usable && t.Extension == "" })
	add(&d.Losses, "the role cannot read these tables of extensions: %s",
		func(t table) bool { return !t.Usable && t.Extension != "" })
	add(&d.Warnings, "these tables are unlogged or have no replica identity, so the cutover compares and copies them: %s",
		func(t table) bool { return t.Replication != allChanges && t.Extension+t.SpareKey == "" && !t.View })
	for _, t := range tables {
		if t.SpareKey != "" {
			s.Identities = append(s.Identities, "to shorten the cutover, run in database "+c.database+": "+t.identitySQL())
		}
	}

	const relations = "select c.oid::regclass::text from pg_class c where "
	for _, f := range []finding{
		{
			&d.Obstacles, "the role cannot read these sequences: %s",
			relations + sequenceSQL + " and not " + readableSQL + " and not " + inExtensionSQL,
		},
		{
			&d.Obstacles, "these triggers would fire again for replicated rows; use plain ENABLE TRIGGER: %s",
			`select format('%I on %s', tgname, tgrelid::regclass) from pg_trigger
			where tgenabled in ('A', 'R') and not tgisinternal and tgtype & 33 <> 0`,
		},
		{
			&d.Obstacles, "the role must be a member of these owners of large objects: %s",
			"select distinct lomowner::regrole::text from pg_largeobject_metadata where not pg_has_role(lomowner, 'usage')",
		},
		{&d.Losses, "subscriptions are not copied: %s", "select subname::text from pg_subscription where " + hereSQL +
			" and not starts_with(subname, '" + model.LinkPrefix + "')"},
	} {
		if err := note(ctx, c, f.list, f.format, f.query); err != nil {
			return err
		}
	}

	report := func(list *[]string, texts []string) {
		for _, text := range texts {
			*list = append(*list, "database "+c.database+": "+text)
		}
	}
	report(&s.Obstacles, d.Obstacles)
	report(&s.Losses, d.Losses)
	report(&s.Warnings, d.Warnings)
	return nil
}
