package control

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// freesSpace matches a query text that consists only of statements that an owner needs in order to drop data.
// Tools put comments before them.
const freesSpace = `^((\s|/\*[^*]*\*/|--[^\n]*\n)*(begin|start|set|drop|truncate|commit|end)\M[^;]*(;|$))+\s*$`

// TerminateWriters terminates the clients' transactions that have written something, unless they only drop or truncate,
// or have committed and wait for standbys. It returns the role of each, or "" for a superuser, and does not wait for
// them to exit. It fails if PostgreSQL does not answer.
func (i *Instance) TerminateWriters(ctx context.Context) (roles []string, err error) {
	return i.queryStrings(ctx, `with writers as materialized (
			select pid, usesysid from `+activitySQL+`
			where backend_xid is not null and wait_event is distinct from 'SyncRep' and coalesce(query, '') !~* $1
			and `+ClientFilterSQL+`)
		select coalesce((select rolname::text from pg_roles where oid = usesysid and not rolsuper), '')
		from writers where pg_terminate_backend(pid)`, freesSpace)
}

// TerminateScans terminates autovacuum workers, and the clients whose statement is no quick lookup. It spares those
// that TerminateWriters does. It returns how many there were, and fails if PostgreSQL does not answer.
//
// Canceling would be gentler, but acknowledges a commit that has just begun to wait for standbys.
func (i *Instance) TerminateScans(ctx context.Context) (count int, err error) {
	err = i.queryValue(ctx, &count, `with scans as materialized (
			select pid from `+activitySQL+`
			where state = 'active' and query_start < clock_timestamp() - interval '20 ms'
			and wait_event is distinct from 'SyncRep' and query !~* $1
			and (backend_type = 'autovacuum worker' or backend_type <> 'walsender' and `+ClientFilterSQL+`))
		select count(*) from scans where pg_terminate_backend(pid)`, freesSpace)
	return count, err
}

// InsertLSN returns a primary's WAL insert location. It fails on a standby, and if PostgreSQL does not answer.
func (i *Instance) InsertLSN(ctx context.Context) (model.LSN, error) {
	var text string
	if err := i.queryValue(ctx, &text, `select pg_current_wal_insert_lsn()::text`); err != nil {
		return 0, err
	}
	return model.ParseLSN(text)
}

// WALNeededFrom returns the oldest LSN that a replication slot or the WAL summarizer needs, but at most limit. It fails
// if PostgreSQL does not answer.
func (i *Instance) WALNeededFrom(ctx context.Context, limit model.LSN) (model.LSN, error) {
	needs := `$1::pg_lsn, (select min(restart_lsn) from pg_get_replication_slots())`
	if i.Version.Major >= 17 {
		needs += `, (select summarized_lsn from pg_get_wal_summarizer_state() where current_setting('summarize_wal')::bool)`
	}

	var text string
	if err := i.queryValue(ctx, &text, `select least(`+needs+`)::text`, limit.String()); err != nil {
		return 0, err
	}
	return model.ParseLSN(text)
}

// HasOnlyMemberSlots reports whether the data directory is known to have no replication slots but those of members.
func (i *Instance) HasOnlyMemberSlots() bool {
	slots, err := i.Files().ReadDir(i.file("pg_replslot"))
	return err == nil && !slices.ContainsFunc(slots, func(slot fs.DirEntry) bool {
		incarnation, found := strings.CutPrefix(slot.Name(), "pgctl_")
		return !found || !model.Incarnation(incarnation).Valid()
	})
}

// TrimWAL removes the segments that end at or before lsn, except those that crash recovery or the archiver needs.
// PostgreSQL may be running. It would do the same only in a checkpoint, for which a standby must first receive more
// WAL. After an error, some may be left.
func (i *Instance) TrimWAL(ctx context.Context, lsn model.LSN) error {
	if i.Files().Exists(i.file("backup_label")) { // recovery does not begin where pg_control says
		return nil
	}
	data, err := i.ControlData(ctx)
	if err != nil {
		return err
	}
	names, err := archive.Removable(i.Files(), i.PGData(), min(lsn, data.Redo), data.SegmentSize)
	if len(names) == 0 {
		return err
	}

	// PostgreSQL may have been writing pg_control: what was read must be whole, and must survive a power loss.
	if again, err := i.ControlData(ctx); err != nil || again.Redo != data.Redo {
		return err
	}
	f, err := i.Files().Open(i.file(pgdata.ControlFile))
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}

	return archive.Remove(i.Files(), i.PGData(), names)
}
