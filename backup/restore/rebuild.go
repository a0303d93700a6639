package restore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/wal"
)

// RebuildStandby is like CopyStandby, with a backup of the cluster in place of a running instance. It verifies all
// later WAL, but adds only what makes the data consistent: a member of a cluster starts without access to the archive,
// and gets that once its timeline has been compared with the primary's.
type RebuildStandby struct {
	Goal
	Layout
}

// Name implements backup.Job.
func (RebuildStandby) Name() string { return "rebuild-standby" }

// Run implements backup.Job.
func (s RebuildStandby) Run(ctx context.Context, report func(RestoreUpdate)) error {
	repository.RaiseMemoryLimit()
	w, err := newWorkspace(s.Layout, restoreProgress(report))
	if err != nil {
		return err
	}

	j := &restorer{workspace: w, criteria: criteria{Goal: s.Goal, keepsNoWAL: true}}
	var result RestoreUpdate
	_, err = j.fromEither(ctx, func(a *attempt) (err error) {
		result, err = a.rebuildStandby(ctx)
		return err
	})
	result.Findings = j.findings.result(err)
	report(result)
	return err
}

func (a *attempt) rebuildStandby(ctx context.Context) (result RestoreUpdate, err error) {
	ctx, end := a.watch(ctx)
	defer func() { err = end(err) }()

	r, err := a.chooser.plan(ctx)
	if err != nil {
		return result, err
	}
	for _, t := range r.stop.Edits.Tablespaces { // a standby must have its primary's WAL, without edits
		if err := checkLocations(a.dir, t.Location); err != nil {
			return result, err
		}
	}
	r.stop = archive.Stop{End: r.backup.End}
	result.Summary = r.backup.Summary()
	files, err := a.extract(ctx, r.backup, extractOptions{dataDir: a.dir, keptWAL: r.walSize(), durable: true})
	result.Fetched = files.Fetched
	if err != nil {
		return result, err
	}

	if err := a.addSegments(ctx, r); err != nil {
		return result, err
	}

	dir := filepath.Join(a.dir, "pg_wal")
	// PostgreSQL stops looking for later timelines at the first ID without a file.
	if err := blankHistories(dir, r.backup.Timeline, r.wal.History.Parent().Timeline); err != nil {
		return result, err
	}
	for _, s := range r.wal.History {
		if err := a.addHistory(r.from.Repository, s.Timeline); err != nil {
			return result, err
		}
	}
	if err := markArchived(dir); err != nil {
		return result, err
	}
	return result, control.WriteDurable(filepath.Join(a.dir, "standby.signal"), nil)
}

// addHistory copies the history file of a timeline to pg_wal. The archive has none for the first timeline, nor for
// those before its series began.
func (w workspace) addHistory(from archive.Store, timeline model.Timeline) error {
	name := wal.HistoryName(timeline)
	f, err := from.Get(archive.Key(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	text, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(w.dir, "pg_wal", name), text)
}

// markArchived keeps PostgreSQL from archiving the files in a WAL directory again after a promotion.
func markArchived(dir string) error {
	status := filepath.Join(dir, "archive_status")
	err := os.MkdirAll(status, 0o700)

	files, _ := filepath.Glob(filepath.Join(dir, "0*")) // well formed
	for _, file := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(status, filepath.Base(file)+".done"), nil, 0o600))
	}
	return errors.Join(err, durable.SyncDirs(status, dir))
}
