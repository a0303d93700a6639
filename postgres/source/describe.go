package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// Description holds the facts about a server that is about to be imported or adopted. Only Version and Superuser are
// set unless the role is a superuser and the major version is supported.
type Description struct {
	Version   int // server_version_num
	Superuser bool

	InRecovery   bool
	Bytes        int64
	SegmentBytes int64 // wal_segment_size
	FreeSlots    int
	FreeSenders  int
	HasRole      bool // config.AgentRole exists
	RoleIsUsable bool // and is a superuser that can log in

	Settings     map[string]string // from configuration files and the command line, by lower-case name
	Rules        []Rule
	Databases    []Database
	Tablespaces  []string // locations
	LogicalSlots []string
	Standbys     []string // application names of those that stream from the server, except pgctl's standby leaders
}

// Rule is a row of pg_hba_file_rules.
type Rule struct {
	Line             int
	Type             string
	Databases, Users []string
	Address, Netmask string
	Method           string
	HasOptions       bool // they may include a password
}

// Database describes one database. The fields after Error are empty if that is set.
type Database struct {
	Name, Encoding string
	Collate, CType string
	Error          string // why it could not be examined

	Extensions []string
	Collations []Collation // the default one and those that objects depend on, if they have a version

	Unlogged     int      // tables
	UnloggedData []string // the names of the first few of them that have any pages
}

// Collation is a collation with the version that the server's libraries give it.
type Collation struct {
	Provider string // as in pg_collation.collprovider: c for the C library, i for ICU
	Locale   string // for the C library
	Version  string
}

// Describe examines the server at a. It changes nothing. A failure to connect is a *ConnectError. A database that
// cannot be examined is no failure; see Database.Error.
func (l Login) Describe(ctx context.Context, a model.Address) (Description, error) {
	return Describe(ctx, a.String(), func(database string) (*pgx.Conn, error) { return l.Connect(ctx, a, database) })
}

// A Connector opens a session in a database of one server.
type Connector func(database string) (*pgx.Conn, error)

// Describe is [Login.Describe] for a server that is reached in another way. name stands for it in errors.
func Describe(ctx context.Context, name string, connect Connector) (s Description, err error) {
	conn, err := connect("postgres")
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()

	err = conn.QueryRow(ctx, `select current_setting('server_version_num')::int, current_setting('is_superuser')::bool`).
		Scan(&s.Version, &s.Superuser)
	if err != nil || !s.Superuser || s.Version/10000 < config.OldestMajor {
		return s, err
	}

	if err := s.readServer(ctx, conn); err != nil {
		return s, fmt.Errorf("examine %s: %w", name, err)
	}
	for i := range s.Databases {
		d := &s.Databases[i]
		if err := d.examine(ctx, connect); err != nil {
			d.Error = err.Error()
		}
	}
	return s, ctx.Err()
}

// SettingsSQL returns Description.Settings as a JSON object.
const SettingsSQL = `select coalesce(json_object_agg(lower(name), setting order by priority), '{}') from (
	select name, setting, seqno priority from pg_file_settings
		where applied or (error is not null and ` + config.NamesObjectSQL + `)
	union all select name, current_setting(name), 1000000 from pg_settings where source = 'command line') x`

func (s *Description) readServer(ctx context.Context, conn *pgx.Conn) error {
	err := conn.QueryRow(ctx, `select pg_is_in_recovery(), (select sum(pg_database_size(oid))::bigint from pg_database),
		pg_size_bytes(current_setting('wal_segment_size')),
		current_setting('max_replication_slots')::int - (select count(*) from pg_replication_slots),
		current_setting('max_wal_senders')::int - (select count(*) from pg_stat_replication),
		exists (select from pg_roles where rolname = $1),
		exists (select from pg_roles where rolname = $1 and rolsuper and rolcanlogin),
		array(select l from pg_tablespace, pg_tablespace_location(oid) l where l like '/%' order by 1),
		array(select slot_name::text from pg_replication_slots where slot_type = 'logical' order by 1),
		array(select r.application_name from pg_stat_replication r join pg_stat_activity a using (pid)
			where a.datid is null and r.replay_lsn is not null and r.application_name !~ '^pgctl-' order by 1),
		(`+SettingsSQL+`)`,
		config.AgentRole).Scan(&s.InRecovery, &s.Bytes, &s.SegmentBytes, &s.FreeSlots, &s.FreeSenders,
		&s.HasRole, &s.RoleIsUsable, &s.Tablespaces, &s.LogicalSlots, &s.Standbys, &s.Settings)
	if err != nil {
		return err
	}

	rows, _ := conn.Query(ctx, `select line_number, type, database, user_name, coalesce(address, ''),
		coalesce(netmask, ''), auth_method, options is not null from pg_hba_file_rules where error is null`)
	s.Rules, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Rule])
	if err != nil {
		return err
	}

	rows, _ = conn.Query(ctx, `select datname::text, pg_encoding_to_char(encoding)::text, datcollate, datctype
		from pg_database where datallowconn order by datname`)
	s.Databases, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (d Database, err error) {
		err = row.Scan(&d.Name, &d.Encoding, &d.Collate, &d.CType)
		return d, err
	})
	return err
}

func (d *Database) examine(ctx context.Context, connect Connector) (err error) {
	conn, err := connect(d.Name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()

	err = conn.QueryRow(ctx, `select array(select extname::text from pg_extension order by 1),
		(select count(*) from pg_class where relpersistence = 'u' and relkind = 'r'),
		array(select oid::regclass::text from pg_class
			where case when relpersistence = 'u' and relkind = 'r' then pg_relation_size(oid) > 0 end order by 1 limit 10)`).
		Scan(&d.Extensions, &d.Unlogged, &d.UnloggedData)
	if err != nil {
		return err
	}

	rows, _ := conn.Query(ctx, `select datlocprovider::text, datcollate,
			coalesce(pg_database_collation_actual_version(oid), '') from pg_database where datname = current_database()
		union select collprovider::text, coalesce(collcollate, ''), coalesce(pg_collation_actual_version(c.oid), '')
			from pg_collation c where collprovider in ('c', 'i')
			and exists (select from pg_depend where refclassid = 'pg_collation'::regclass and refobjid = c.oid)
		order by 1, 2, 3`)
	d.Collations, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Collation])
	d.Collations = slices.DeleteFunc(d.Collations, func(c Collation) bool { return c.Version == "" })
	return err
}
