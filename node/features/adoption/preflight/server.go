package preflight

import (
	"context"
	"errors"
	"net"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/node/features/adoption/outcome"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/hba"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/postgres/wal"
)

// currentSettings are needed even where they have their defaults.
var currentSettings = []string{
	"port", "listen_addresses", "unix_socket_directories", "config_file", "hba_file", "ident_file",
	"ssl", "ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_crl_dir", "ssl_passphrase_command",
	"archive_mode", "archive_command", "archive_library", "synchronous_standby_names", "recovery_min_apply_delay",
	"data_checksums", "fsync", "full_page_writes", "max_slot_wal_keep_size", "max_replication_slots", "max_wal_senders",
}

// unaffectedSQL matches the rows of pg_settings to which a restart makes no difference. Patroni removes the recovery
// targets from the file at a promotion, so they are pending on every primary that has been a standby.
const unaffectedSQL = `(source in ('command line', 'override') or name ~ '^recovery_target')`

const stateSQL = `with wal as (select
		case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end lsn)
	select (pg_control_system()).system_identifier::text,
	case when pg_is_in_recovery()
		then coalesce((select received_tli from pg_stat_wal_receiver where status = 'streaming'), 0)
		else ` + wal.TimelineSQL + ` end,
	(select json_object_agg(name, setting) from pg_settings where name = any($1)),
	array(select name from pg_settings where pending_restart and not ` + unaffectedSQL + `),
	(select coalesce(last_failed_time > coalesce(last_archived_time, '-infinity'), false) from pg_stat_archiver),
	(select json_agg(json_build_object('Name', r.application_name, 'Sync', sync_state in ('sync', 'quorum'),
			'FlushLag', lsn - flush_lsn, 'ReplayLag', lsn - replay_lsn))
		from wal, pg_stat_replication r join pg_stat_activity a using (pid)
		where a.datid is null and r.state in ('streaming', 'catchup')),
	(select json_agg(json_build_object('Name', slot_name, 'database', database, 'plugin', plugin, 'Active', active,
			'Retained', lsn - restart_lsn) order by slot_name)
		from wal, pg_replication_slots where not temporary)`

// badLinesSQL finds what has been edited and cannot be loaded. It omits the messages, which may quote secrets.
const badLinesSQL = `select array(
	select concat(sourcefile, ':', sourceline) from pg_file_settings f where error !~ '"recovery_target'
		and not coalesce(` + config.NamesObjectSQL + `, false)
		and not exists (select from pg_settings where name = f.name and ` + unaffectedSQL + `)
	union all select concat('pg_hba.conf:', line_number) from pg_hba_file_rules where type is null
	union all select concat('pg_ident.conf:', line_number) from pg_ident_file_mappings where error is not null)`

func examineServer(ctx context.Context, user foreign.User, dir string, p *foreign.Patroni) (s server, err error) {
	connect := func(database string) (*pgx.Conn, error) { return user.Connect(ctx, dir, p, database) }
	s.Description, err = source.Describe(ctx, dir, connect)
	if err != nil {
		return s, err
	}

	conn, err := connect("postgres")
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()

	err = conn.QueryRow(ctx, stateSQL, currentSettings).
		Scan(&s.SystemID, &s.Timeline, &s.Current, &s.PendingRestart, &s.ArchiveFails, &s.Senders, &s.Slots)
	if err != nil {
		return s, err
	}
	if err := conn.QueryRow(ctx, badLinesSQL).Scan(&s.BadLines); err != nil {
		return s, err
	}
	s.Addresses = resolveAddresses(ctx, s.Current["listen_addresses"])
	s.examineSockets(user, dir)

	reader := hba.Reader{ReadFile: user.ReadFile, Glob: user.Files().Glob}
	s.HBA, err = reader.Lines(s.Current["hba_file"])
	if err != nil {
		return s, err
	}
	s.Ident, err = reader.Lines(s.Current["ident_file"])
	return s, err
}

func (s *server) examineSockets(user foreign.User, dataDir string) {
	for _, name := range outcome.SplitList(s.Current["unix_socket_directories"]) {
		dir := foreign.Resolve(dataDir, name)
		if user.Files().MayCreateIn(dir) != nil {
			s.UnusableDirs = append(s.UnusableDirs, name)
		}
		if outcome.IsReachableByAll(user.Files(), filepath.Join(dir, ".s.PGSQL."+s.Current["port"])) {
			s.PublicSocket = true
		}
	}
}

func resolveAddresses(ctx context.Context, list string) (addresses []string) {
	for _, name := range outcome.SplitList(list) {
		if name == "*" {
			return []string{"*"}
		}
		resolved, _ := net.DefaultResolver.LookupHost(ctx, name) // PostgreSQL skips an unknown name as well
		addresses = append(addresses, resolved...)
	}
	return addresses
}
