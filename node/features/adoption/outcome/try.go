package outcome

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/system/userfs"
)

// A Baseline is what worked on a server before its owner changed, and so must work afterwards.
type Baseline struct {
	Files    string `json:"files"`              // identifies its data directory, wherever that is moved
	Archives bool   `json:"archives,omitempty"` // the team's archive command has taken the last file
}

// Measure returns the Baseline of a server. hasArchive says whether the team's archive command is to go on. It fails
// if a query fails, or the data directory cannot be read.
func Measure(ctx context.Context, conn *pgx.Conn, files userfs.Files, hasArchive bool) (Baseline, error) {
	const sql = `select current_setting('data_directory'),
		not pg_is_in_recovery() and coalesce(last_archived_time > coalesce(last_failed_time, '-infinity'), false)
		from pg_stat_archiver`
	var dataDir string
	var archives bool
	if err := conn.QueryRow(ctx, sql).Scan(&dataDir, &archives); err != nil {
		return Baseline{}, err
	}

	// A rename or a rewind keeps this directory. A new copy may get the same inode, but is younger.
	dir := filepath.Join(files.RealPath(dataDir), "global")
	info, err := files.Stat(dir)
	if err != nil {
		return Baseline{}, err
	}
	identity := fmt.Sprint(info.Sys().(*syscall.Stat_t).Ino, "@", files.BirthTime(dir).UnixNano())
	return Baseline{Files: identity, Archives: archives && hasArchive}, nil
}

// A Trial tries whether a server does under its new owner what it did before. It is not safe for concurrent use.
type Trial struct {
	Baseline Baseline
	Delayed  bool // it replays the WAL that it has before it streams

	began *time.Time // by the server's clock
}

// Try returns nil if the server runs on its own files and, as a standby, streams. A primary must commit, and archive a
// segment that this trial has completed. Otherwise the error says what is missing. Repeat it, since that takes time.
func (t *Trial) Try(ctx context.Context, conn *pgx.Conn, files userfs.Files) error {
	now, err := Measure(ctx, conn, files, false)
	if err != nil {
		return err
	}
	if now.Files != t.Baseline.Files {
		return errors.New("the server could not go on with its own files, and was copied anew")
	}

	const sql = `select pg_is_in_recovery(), exists (select from pg_stat_wal_receiver where status = 'streaming'),
		coalesce($1::timestamptz, now())`
	var isStandby, streams bool
	if err := conn.QueryRow(ctx, sql, t.began).Scan(&isStandby, &streams, &t.began); err != nil {
		return err
	}

	switch {
	case !isStandby:
		return t.tryPrimary(ctx, conn)
	case !streams && !t.Delayed:
		return errors.New("the standby does not stream")
	}
	return nil
}

// tryArchiveSQL is true if the server has archived a file since $1. Otherwise it completes a segment, unless one is
// waiting already.
const tryArchiveSQL = `select case when last_archived_time > $1::timestamptz then true
		when exists (select from pg_ls_archive_statusdir() where name like '%.ready') then false
		else pg_switch_wal() is null end
	from pg_stat_archiver`

func (t *Trial) tryPrimary(ctx context.Context, conn *pgx.Conn) error {
	const commit = "set synchronous_commit = on; select pg_logical_emit_message(true, 'pgctl', '')"
	if _, err := conn.Exec(ctx, commit); err != nil {
		return fmt.Errorf("the primary does not commit: %w", err)
	}
	if !t.Baseline.Archives {
		return nil
	}

	var archived bool
	if err := conn.QueryRow(ctx, tryArchiveSQL, t.began).Scan(&archived); err != nil || archived {
		return err
	}
	return errors.New("the archive command has not archived a file")
}
