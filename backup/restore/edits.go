package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// patchFile holds archive.Edits.Patches as JSON, for restore_command. It is relative to the data directory.
const patchFile = NotesDir + "/patches.json"

// ApplyPatches edits the copy at path of a segment as the restore job has asked. It must run in the data directory. It
// fails with fs.ErrNotExist if the job has left no file of patches. After a failed write, the copy is partly edited and
// must not be replayed.
func ApplyPatches(segment, path string) error {
	text, err := os.ReadFile(patchFile)
	if err != nil {
		return err
	}
	var patches map[string][]archive.Patch
	if err := json.Unmarshal(text, &patches); err != nil {
		return err
	}
	if len(patches[segment]) == 0 {
		return nil
	}

	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	for _, p := range patches[segment] {
		_, writeErr := f.WriteAt(p.Bytes, p.Offset)
		err = errors.Join(err, writeErr)
	}
	return errors.Join(err, f.Close())
}

// relocated returns where a tablespace that the WAL creates is restored. If it was created during the backup, that has
// files in the same place.
func (w workspace) relocated(t archive.Tablespace) string {
	return w.tablespaceDir(fmt.Sprint(t.OID), t.Location)
}

// clearRelocated removes what an earlier attempt has left of the tablespaces that the WAL creates. Their directories
// are private.
func (w workspace) clearRelocated(edits archive.Edits) (err error) {
	for _, t := range edits.Tablespaces {
		err = errors.Join(err, os.RemoveAll(w.relocated(t)))
	}
	return err
}

// prepareEdits leaves the patches for restore_command, and makes the aliases of tablespaces lead to private
// directories.
func (w workspace) prepareEdits(dataDir string, edits archive.Edits) error {
	patches, err := json.Marshal(edits.Patches)
	err = errors.Join(err, os.MkdirAll(filepath.Join(dataDir, NotesDir), 0o700),
		os.WriteFile(filepath.Join(dataDir, patchFile), patches, 0o600))
	if err != nil || len(edits.Tablespaces) == 0 {
		return err
	}

	// Recovery resolves a location both from the data directory and from the link that it creates in pg_tblspc.
	aliases := filepath.Join(pgdata.TablespaceDir, pgdata.AliasDir)
	err = errors.Join(os.Mkdir(filepath.Join(dataDir, aliases), 0o700),
		os.Symlink(aliases, filepath.Join(dataDir, pgdata.AliasDir)))
	for _, t := range edits.Tablespaces {
		dir := w.relocated(t)
		link := filepath.Join(dataDir, pgdata.TablespaceDir, t.Alias)
		err = errors.Join(err, os.Symlink(dir, link), os.MkdirAll(dir, 0o700))
	}
	return err
}

// finishEdits links the relocated tablespaces directly, once PostgreSQL has stopped.
func (w workspace) finishEdits(dataDir string, edits archive.Edits) error {
	if len(edits.Tablespaces) == 0 {
		return nil
	}

	links := filepath.Join(dataDir, pgdata.TablespaceDir)
	used := map[string]bool{}
	for _, t := range edits.Tablespaces {
		link := filepath.Join(links, fmt.Sprint(t.OID))
		if target, _ := os.Readlink(link); target != t.Alias { // it has been dropped
			continue
		}
		if err := errors.Join(os.Remove(link), os.Symlink(w.relocated(t), link)); err != nil {
			return err
		}
		used[w.relocated(t)] = true
	}

	for _, t := range edits.Tablespaces {
		if dir := w.relocated(t); !used[dir] {
			_ = os.Remove(dir) // fails unless it is empty
		} else if err := durable.SyncDirs(dir, filepath.Dir(dir)); err != nil {
			return err
		}
	}

	return errors.Join(
		os.RemoveAll(filepath.Join(links, pgdata.AliasDir)),
		os.Remove(filepath.Join(dataDir, pgdata.AliasDir)),
		durable.SyncDirs(links),
	)
}

// reviveDatabases undoes each DROP DATABASE that began after the backup and had not committed at the target. It has
// marked the database as invalid, but the files are complete, because they were recovered from before it. One that was
// invalid earlier may have lost data, and stays as it is. The result describes both kinds, and is usually empty.
func (s *server) reviveDatabases(ctx context.Context, overwritten []string) (notes []string, err error) {
	conn, err := s.sharedSession(ctx)
	if err != nil {
		return nil, err
	}

	// -2 is DATCONNLIMIT_INVALID_DB. The select does not see the update.
	rows, _ := conn.Query(ctx, `with revived as (update pg_database set datconnlimit = -1
			where case when datconnlimit = -2 then pg_database_size(oid) > 0 end
			and pg_relation_filenode('pg_database')::text || ctid::text = any ($1::text[]) returning oid)
		select format(case when oid in (table revived) then 'undid the unfinished DROP DATABASE %I'
			else 'database %I is invalid, as in the source' end, datname)
		from pg_database where datconnlimit = -2 order by datname`, overwritten)
	notes, err = pgx.CollectRows(rows, pgx.RowTo[string])
	return notes, errors.Join(err, conn.Close(ctx))
}

// checkCreatedTablespaces is CheckTablespaces for all WAL in pgdata.
func checkCreatedTablespaces(pgdata string) error {
	if err := os.MkdirAll(filepath.Join(pgdata, NotesDir), 0o700); err != nil {
		return err
	}

	segments, _ := filepath.Glob(filepath.Join(pgdata, "pg_wal", "0*")) // well formed; sorted
	for _, segment := range segments {
		if err := CheckTablespaces(pgdata, segment); err != nil {
			return err
		}
	}
	return nil
}

// CheckTablespaces returns an error if replaying the segment at path in pgdata would create a tablespace in a location
// that another data directory uses. Recovery would write into that one's files.
func CheckTablespaces(pgdata, path string) error {
	locations, err := archive.CreatedTablespaces(path, filepath.Join(pgdata, NotesDir))
	if err != nil {
		return fmt.Errorf("look for new tablespaces: %v", err) // not %w: this is not the end of WAL
	}
	return checkLocations(pgdata, locations...)
}

// checkLocations returns CodeRefused if another data directory than dataDir has a tablespace in one of the locations.
func checkLocations(dataDir string, locations ...string) error {
	links, _ := filepath.Glob(filepath.Join(dataDir, pgdata.TablespaceDir, "*")) // well formed
	for _, location := range locations {
		entries, _ := os.ReadDir(location) // recovery reports a missing one
		used := slices.ContainsFunc(entries, func(e os.DirEntry) bool {
			return strings.HasPrefix(e.Name(), pgdata.AnyVersionPrefix)
		})
		own := slices.ContainsFunc(links, func(link string) bool {
			target, _ := os.Readlink(link)
			return target == location
		})
		if used && !own {
			return model.Errorf(model.CodeRefused,
				"the WAL creates a tablespace in %s, which may belong to another instance; "+
					"use a later backup, or restore on a host where that directory is empty", location)
		}
	}
	return nil
}
