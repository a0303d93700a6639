package datacopy

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// useUpSeed moves the files of relations that Dir lacks out of Seed, deletes the rest of its data and its WAL to make
// room, and forgets Seed. What identifies the directory stays, for whoever removes it.
func (t *Target) useUpSeed() error {
	// Without its control file, PostgreSQL never starts on what is left.
	control := filepath.Join(t.Seed, pgdata.ControlFile)
	if err := os.Remove(control); err == nil {
		if err := durable.SyncDirs(filepath.Dir(control)); err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	unneeded, _ := filepath.Glob(filepath.Join(t.Seed, "pg_wal", "0*")) // well formed
	for _, e := range t.files {
		_, has := t.have[e.Path]
		if _, isRelation := pgdata.ParseRelationFile(e.Path); isRelation && !e.Dir && !has {
			t.takeOver(e.Path)
		}
		if e.Path == "base" || pgdata.IsTablespace(path.Dir(e.Path)) {
			unneeded = append(unneeded, filepath.Join(t.Seed, e.Path))
		}
	}

	for _, name := range unneeded {
		if err := os.RemoveAll(name); err != nil {
			return err
		}
	}
	t.Seed = ""
	return nil
}

// takeOver moves a file from Seed. One that is missing, or on another file system, is fetched instead.
func (t *Target) takeOver(name string) {
	from := filepath.Join(t.Seed, name)
	info, err := os.Lstat(from)
	if err == nil && info.Mode().IsRegular() && os.Rename(from, filepath.Join(t.Dir, name)) == nil {
		t.have[name] = info.Size()
	}
}
