package control

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// LogicalSlot is a row of pg_replication_slots.
type LogicalSlot struct {
	model.Slot
	Restart, Confirmed model.LSN
	Invalidated        bool
	// Failover and Synced exist from PostgreSQL 17 on. A Synced slot is Temporary until it has caught up.
	Failover, Synced, Temporary bool
	// Streaming is set if a consumer is known to run START_REPLICATION, and Requested is the position that it gave.
	Streaming bool
	Requested model.LSN
}

// LogicalSlots describes those of an instance at one time.
type LogicalSlots struct {
	ByName  map[string]LogicalSlot
	Standby bool
	Enabled bool // see config.PermitsLogicalSlots
	// Dormant is set while PostgreSQL 19 has turned logical decoding off, for lack of slots.
	Dormant bool
	End     model.LSN // of the WAL that is flushed, or on a standby replayed
	Free    int       // of max_replication_slots
}

// logicalSlotsSQL leaves out the slots that are being created, that end with their session, or that a subscription uses
// to copy a table. It reads the end of the WAL last, so that no honest consumer is beyond it.
const logicalSlotsSQL = `with slots as materialized (select s.*, to_jsonb(s) j,
		(select substring(query from '(?i)^\s*START_REPLICATION\s.*?LOGICAL\s+([0-9a-f]{1,8}/[0-9a-f]{1,8})\M')::pg_lsn
			from pg_stat_get_activity(active_pid) where pid = active_pid and backend_type = 'walsender') requested
		from pg_replication_slots s)
	select json_build_object('ByName', json_object_agg(slot_name, json_build_object(
			'database', database, 'plugin', plugin, 'Restart', restart_lsn, 'Confirmed', confirmed_flush_lsn,
			'Invalidated', wal_status = 'lost' or j @> '{"conflicting": true}' or j->>'invalidation_reason' is not null,
			'Failover', j->'failover', 'Synced', j->'synced', 'Temporary', temporary,
			'Streaming', requested is not null, 'Requested', requested))
		filter (where slot_type = 'logical' and confirmed_flush_lsn is not null
			and (not temporary or j @> '{"synced": true}') and slot_name !~ '^pg_\d+_sync_\d+_'),
		'Standby', pg_is_in_recovery(),
		'Enabled', current_setting('wal_level') = 'logical' or current_setting('effective_wal_level', true) is not null,
		'Dormant', current_setting('effective_wal_level', true) = 'replica',
		'End', case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end,
		'Free', current_setting('max_replication_slots')::int - count(*)) from slots`

// LogicalSlots is like LogicalSlotsNow. If that fails, as it may under load, it waits for a connection of its own.
func (i *Instance) LogicalSlots(ctx context.Context) (slots LogicalSlots, err error) {
	if current, err := i.LogicalSlotsNow(ctx); err == nil {
		return current, nil
	}

	conn, err := i.Connect(ctx, "postgres")
	if err != nil {
		return slots, err
	}
	err = conn.QueryRow(ctx, logicalSlotsSQL).Scan(&slots)
	return slots, errors.Join(err, closeConn(conn))
}

// LogicalSlotsNow reads them in the session of the failover protocol, which works even if its role is locked out.
func (i *Instance) LogicalSlotsNow(ctx context.Context) (slots LogicalSlots, err error) {
	err = i.queryValue(ctx, &slots, logicalSlotsSQL)
	return slots, err
}

// UpstreamLogicalSlots reads those of another instance, and before that the files of those that it has among names. It
// returns the errors of pgx, and leaves out a file that is not intact.
func UpstreamLogicalSlots(
	ctx context.Context, of config.Upstream, names []string,
) (slots LogicalSlots, files map[string]SlotFile, err error) {
	conn, err := dialMember(ctx, of)
	if err != nil {
		return slots, nil, err
	}

	files = map[string]SlotFile{}
	var name string
	var content []byte
	rows, _ := conn.Query(ctx, `select slot_name::text, pg_read_binary_file('pg_replslot/' || slot_name || '/state', 0,
		4096, true) from pg_replication_slots where slot_name = any ($1)`, names) // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&name, &content}, func() error {
		if f := SlotFile(bytes.Clone(content)); f.Name() == name {
			files[name] = f
		}
		return nil
	})

	if err == nil {
		err = conn.QueryRow(ctx, logicalSlotsSQL).Scan(&slots)
	}
	return slots, files, errors.Join(err, closeConn(conn))
}

// SlotFile is the content of pg_replslot/NAME/state: ReplicationSlotOnDisk in PostgreSQL's replication/slot.c. Copying
// it is the only way to give a standby a slot at the position of the primary's. PostgreSQL reads it when it starts.
type SlotFile []byte

// Offsets in a SlotFile.
const (
	slotNameOffset        = 16
	slotDatabaseOffset    = 80
	slotPersistencyOffset = 84
	slotRestartOffset     = 96
)

var slotNamePattern = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// Name returns that of the slot, or "" unless f is intact and the slot is persistent.
func (f SlotFile) Name() string {
	const magic = 0x1051CA1
	word := func(at int) uint32 { return binary.NativeEndian.Uint32(f[at:]) }
	intact := len(f) >= slotRestartOffset+8 && word(0) == magic && int(word(12)) == len(f)-slotNameOffset &&
		word(4) == crc32.Checksum(f[8:], crc32.MakeTable(crc32.Castagnoli))
	if !intact || word(slotPersistencyOffset) != 0 {
		return ""
	}

	if name, _, _ := bytes.Cut(f[slotNameOffset:], []byte{0}); slotNamePattern.Match(name) {
		return string(name)
	}
	return ""
}

// HasLogicalSlotFiles reports, without a connection, whether the instance has a persistent logical slot.
func (i *Instance) HasLogicalSlotFiles() bool {
	dir := filepath.Join(i.PGData(), "pg_replslot")
	entries, _ := i.Files().ReadDir(dir) // callers ask again
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		f, _ := i.Files().ReadFilePrefix(filepath.Join(dir, e.Name(), "state"), 4096)
		return SlotFile(f).Name() != "" && binary.NativeEndian.Uint32(f[slotDatabaseOffset:]) != 0
	})
}

// HasWALFor reports whether the instance still has the WAL that a slot needs.
func (i *Instance) HasWALFor(f SlotFile) bool {
	oldest, _ := i.WALRange()
	return f.Name() != "" && oldest != 0 && oldest <= model.LSN(binary.NativeEndian.Uint64(f[slotRestartOffset:]))
}

// InstallSlot gives a stopped instance a slot, unless it has one of that name or lacks the WAL for it. A failure may
// leave a directory NAME.tmp, which PostgreSQL removes.
func (i *Instance) InstallSlot(f SlotFile) error {
	dir, err := i.slotDir(f.Name())
	if err != nil {
		return err
	}
	files := i.Files()
	if _, err := files.Lstat(dir); !errors.Is(err, fs.ErrNotExist) || !i.HasWALFor(f) {
		return nil //nolint:nilerr // the next look at the slots shows what is there
	}

	staging := dir + ".tmp" // which PostgreSQL removes
	if err := errors.Join(files.RemoveAll(staging), files.Mkdir(staging)); err != nil {
		return err
	}
	if _, err := i.write(filepath.Join(staging, "state"), f); err != nil {
		return err
	}
	return files.Rename(staging, dir)
}

// RemoveSlot removes a slot of a stopped instance, if it exists.
func (i *Instance) RemoveSlot(name string) error {
	dir, err := i.slotDir(name)
	if err != nil {
		return err
	}
	return i.Files().RemoveAll(dir)
}

// slotDir returns the directory of a slot. The name may come from a file that a superuser has written.
func (i *Instance) slotDir(name string) (string, error) {
	if name == "" || strings.ContainsAny(name, "./") {
		return "", model.Errorf(model.CodeInvalid, "invalid slot name %q", name)
	}
	return filepath.Join(i.file("pg_replslot"), name), nil
}

// AdvanceSlotCopy advances a standby's logical slot, at most to the replay position. It reports whether the slot is
// broken, because WAL that it needs is gone. That is reported together with the error.
func (i *Instance) AdvanceSlotCopy(ctx context.Context, name, database string, to model.LSN) (broken bool, err error) {
	conn, err := i.Connect(ctx, database)
	if err == nil {
		_, err = conn.Exec(ctx, `select pg_replication_slot_advance(slot_name, target)
			from pg_replication_slots, least($2::pg_lsn, pg_last_wal_replay_lsn()) target
			where slot_name = $1 and active_pid is null and confirmed_flush_lsn < target and pg_is_in_recovery()`,
			name, to.String())
		err = errors.Join(err, closeConn(conn))
	}

	if err != nil {
		pgErr, ok := asPgError(err)
		return ok && pgErr.Code == "58P01", fmt.Errorf("advance slot %s: %w", name, err) // undefined_file
	}
	return false, nil
}

// DropSlotCopy drops a standby's logical slot unless it is in use.
func (i *Instance) DropSlotCopy(ctx context.Context, name string) error {
	return i.exec(ctx, `select pg_drop_replication_slot(slot_name) from pg_replication_slots
		where slot_name = $1 and slot_type = 'logical' and active_pid is null and pg_is_in_recovery()`, name)
}

// DropLogicalSlot drops a slot of a primary, if it exists, and disconnects its consumer. It fails for an invalid name,
// or if the slot is still in use after 100 attempts.
func (i *Instance) DropLogicalSlot(ctx context.Context, name string) error {
	if !slotNamePattern.MatchString(name) {
		return fmt.Errorf("%.80q is not the name of a slot", name)
	}
	return i.exec(ctx, dropSlotSQL(name))
}

// SkipWAL switches a primary to new segments until its WAL ends beyond an LSN, and returns that end. It commits
// nothing, so it does not wait for standbys. It has a connection of its own, since a large segment can take long.
func (i *Instance) SkipWAL(ctx context.Context, beyond model.LSN) (end model.LSN, err error) {
	conn, err := i.Connect(ctx, "postgres")
	if err != nil {
		return 0, err
	}

	for err == nil && end <= beyond {
		var text string
		err = conn.QueryRow(ctx, `select pg_current_wal_flush_lsn()::text from (select pg_switch_wal()
			from pg_create_restore_point('pgctl skips WAL') offset 0) _`).Scan(&text) // a switch needs a record to end
		if err == nil {
			end, err = model.ParseLSN(text)
		}
	}
	return end, errors.Join(err, closeConn(conn))
}
