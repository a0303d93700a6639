package restore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/objectcopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// omittableFrom returns the database of a file whose absence recovery can bear: any fork of a relation but init.
func omittableFrom(path string) (database uint32, ok bool) {
	file, ok := pgdata.ParseRelationFile(path)
	return file.Database, ok && file.Database != 0 && file.Fork != pgdata.InitFork
}

// RestoreObject is the job that recovers one database in a scratch instance, and copies it or one of its tables into a
// running cluster. It leaves files for the caller to delete.
type RestoreObject struct {
	Goal
	Postgres
	Object objectcopy.Request `json:"object"`
	// ScriptFile gets objectcopy.Result.Script, unless the job fails.
	ScriptFile string `json:"scriptFile"`
}

// ObjectUpdate is the report of a RestoreObject.
type ObjectUpdate struct {
	datacopy.Progress
	Result     string `json:"result,omitempty"`     // describes the database or table that was restored
	Incomplete bool   `json:"incomplete,omitempty"` // a part of it has failed, or differs from the backup
	script     string
}

// Name implements backup.Job.
func (RestoreObject) Name() string { return "restore-object" }

// Run implements backup.Job.
func (r RestoreObject) Run(ctx context.Context, report func(ObjectUpdate)) error {
	repository.RaiseMemoryLimit()
	if err := r.Object.Check(ctx); err != nil {
		return err
	}
	j, err := newRestorer(r.Postgres, Layout{}, func(p datacopy.Progress) { report(ObjectUpdate{Progress: p}) })
	if err != nil {
		return err
	}

	var result ObjectUpdate
	note, err := j.fromEither(ctx, r.Goal, func() (err error) {
		result, err = j.restoreObject(ctx, r.Object)
		return err
	})
	result.Result += note
	report(result)
	if disk.IsShortage(err) {
		return model.AsError(err).WithHint("free up space, or restore a copy with --as instead")
	}
	if err != nil {
		return err
	}

	if err := durable.WriteFile(r.ScriptFile, []byte(result.script)); err != nil {
		return fmt.Errorf("%s; failed to write the SQL file: %w", result.Result, err)
	}
	return nil
}

// restoreObject restores an object from j.repository, and describes it.
//
// The files of the other databases are holes, on which the full-page images in the WAL can still be replayed. Only
// recovery tells which OID has the name at the target, so a database that was renamed since the backup takes two.
func (j *restorer) restoreObject(ctx context.Context, object objectcopy.Request) (result ObjectUpdate, err error) {
	r, err := j.prepare(ctx)
	if err != nil {
		return result, err
	}

	ctx, end := j.watch(ctx, j.liveDir())
	defer func() { err = end(err) }()

	wanted, err := j.guessDatabases(ctx, r.backup, object.Database, "template1")
	if err != nil {
		return result, err
	}
	wanted = append(wanted, r.stop.Edits.Templates...)

	pgdata := filepath.Join(j.dir, "pgdata")
	for {
		var omitted []uint32
		j.omits = func(path string) bool {
			oid, ok := omittableFrom(path)
			if !ok {
				return false
			}
			if !slices.Contains(wanted, oid) && !slices.Contains(omitted, oid) {
				omitted = append(omitted, oid)
			}
			return slices.Contains(omitted, oid)
		}
		if _, err := j.extract(ctx, r.backup, pgdata, false); err != nil {
			return result, err
		}

		var missed uint32
		result, missed, err = j.recoverAndCopy(ctx, pgdata, r, object, omitted)
		if missed == 0 {
			return result, err
		}

		wanted = append(wanted, missed)
		if err := errors.Join(os.RemoveAll(pgdata), j.clearRelocated(r.stop.Edits)); err != nil {
			return result, err
		}
	}
}

// liveDir returns the data directory that gets the object. A control.WorkDir lies beside it.
func (j *restorer) liveDir() string { return filepath.Join(filepath.Dir(j.dir), "pgdata") }

// guessDatabases returns the OIDs that precede the names in the backup's pg_database, even in dead rows.
func (j *restorer) guessDatabases(
	ctx context.Context, b repository.Record, names ...string,
) (oids []uint32, err error) {
	const pgDatabase = "global/1262"
	files, err := j.Repository.ReadFiles(ctx, b.ID, func(path string) bool { return path == pgDatabase })
	if _, found := files[pgDatabase]; !found && err == nil { // VACUUM FULL has moved it
		files, err = j.Repository.ReadFiles(ctx, b.ID, func(path string) bool { return filepath.Dir(path) == "global" })
	}

	for _, content := range files {
		for _, name := range names {
			padded := append([]byte(name), make([]byte, max(64-len(name), 1))...) // as the type name stores it
			parts := bytes.Split(content, padded)
			for _, before := range parts[:len(parts)-1] {
				if len(before) >= 4 {
					oids = append(oids, binary.NativeEndian.Uint32(before[len(before)-4:]))
				}
			}
		}
	}
	return oids, err
}

// summaryBytes leaves room for the last commit and the backup in the result of an operation.
const summaryBytes = 750

// recoverAndCopy describes what it has copied, or returns the OID of the database if that is among the omitted.
func (j *restorer) recoverAndCopy(
	ctx context.Context, pgdata string, r route, object objectcopy.Request, omitted []uint32,
) (result ObjectUpdate, missed uint32, err error) {
	server, _, err := j.recover(ctx, pgdata, r)
	if err != nil {
		return result, 0, err
	}
	defer server.close()

	conn, err := server.sharedSession(ctx)
	if err != nil {
		return result, 0, err
	}
	var oid uint32
	err = conn.QueryRow(ctx, "select oid from pg_database where datname = $1", object.Database).Scan(&oid)
	closeErr := conn.Close(ctx)
	err = cmp.Or(err, closeErr)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		j.recovered = true
		return result, 0, fmt.Errorf("database %s did not exist at the target", object.Database)
	case err != nil:
		return result, 0, err
	case slices.Contains(omitted, oid):
		return result, oid, nil
	}

	losses, err := j.settleLosses(ctx, server, pgdata)
	if err != nil {
		return result, 0, err
	}

	j.recovered = true
	j.report(datacopy.Progress{Step: StepCopyObject})
	copied, err := objectcopy.DumpRestore{
		Request:    object,
		Source:     server.conninfo(),
		Bin:        j.Bin,
		CheckSpace: func(size int64) error { return j.checkLoad(j.liveDir(), size) },
	}.Run(ctx)
	if err != nil && losses != "" {
		err = fmt.Errorf("%w%s; a table needs every value to be readable, so salvage with --as NEW", err, losses)
	}
	if err != nil {
		return result, 0, err
	}

	summary := copied.Summary(summaryBytes - len(losses))
	if last := r.stop.LastCommit; !last.IsZero() {
		summary += "; its last commit is of " + last.Format(time.RFC3339Nano)
	}
	return ObjectUpdate{Result: summary + losses, Incomplete: !copied.Complete(), script: copied.Script()}, 0, nil
}
