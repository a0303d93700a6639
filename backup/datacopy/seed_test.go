package datacopy

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// PostgreSQL runs in the seed, and changes a file between two of its extents.
func TestSeedThatChanges(t *testing.T) {
	const extent = 2 * BlockSize
	want := strings.Repeat("a", 2*extent)
	for name, change := range map[string]func(string) error{
		"removed":   os.Remove,
		"emptied":   func(file string) error { return os.Truncate(file, 0) },
		"truncated": func(file string) error { return os.Truncate(file, pgdata.PageSize) },
		"rewritten": func(file string) error { return os.WriteFile(file, make([]byte, 3*extent), 0o600) },
	} {
		target := &Target{Dir: t.TempDir(), Seed: t.TempDir(), Link: func(Extent) string { return "" }}
		seed := filepath.Join(target.Seed, "table")
		writeFiles(t, target.Seed, map[string]string{"table": want})
		if _, err := target.Prepare([]Extent{{Path: "table", Size: 2 * extent}}); err != nil {
			t.Fatal(err)
		}

		fill := func(offset int64) error {
			block := []byte(want[:BlockSize])
			hashes, err := target.Hashes(t.Context(), Extent{Path: "table", Offset: offset, Size: extent})
			w := target.NewWriter()
			for i := range extent / BlockSize {
				if i >= len(hashes) || hashes[i] != Sum(block) {
					err = errors.Join(err, w.WriteAt("table", offset+int64(i)*BlockSize, block))
				}
			}
			return errors.Join(err, w.Close())
		}
		err := errors.Join(fill(extent), change(seed))
		before, _ := os.ReadFile(seed)
		err = errors.Join(err, fill(0))

		if got, _ := os.ReadFile(filepath.Join(target.Dir, "table")); err != nil || string(got) != want {
			t.Errorf("%s: the copy is wrong; error: %v", name, err)
		}
		if after, _ := os.ReadFile(seed); !slices.Equal(before, after) {
			t.Errorf("%s: the seed has changed", name)
		}
	}
}

func TestLinkIntoSeedIsRefused(t *testing.T) {
	wal := t.TempDir()
	links := map[string]string{"pg_wal": wal}
	target := &Target{Dir: t.TempDir(), Seed: t.TempDir(), Link: func(e Extent) string { return links[e.Path] }}
	writeFiles(t, wal, map[string]string{"segment": "commits"})
	if err := os.Symlink(wal, filepath.Join(target.Seed, "pg_wal")); err != nil {
		t.Fatal(err)
	}

	_, err := target.Prepare([]Extent{{Path: "pg_wal", Dir: true}})
	if left, _ := os.ReadDir(wal); model.CodeOf(err) != model.CodeRefused || len(left) != 1 {
		t.Errorf("Prepare = %v, and has left %v", err, left)
	}
}

func TestSeedIsUsedUp(t *testing.T) {
	target := &Target{Dir: t.TempDir(), Seed: t.TempDir(), UsesUpSeed: true, Link: func(Extent) string { return "" }}
	seed := target.Seed
	for _, dir := range []string{"base/5", "global", "pg_wal"} {
		if err := os.MkdirAll(filepath.Join(seed, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	writeFiles(t, seed, map[string]string{
		"base/5/1": "kept", "base/5/2": "created since", pgdata.ControlFile: "x", "pg_wal/000000010000000000000001": "x",
		"marker": "whose it is",
	})
	before, _ := os.Stat(filepath.Join(seed, "base/5/1"))

	files := []Extent{
		{Path: "base", Dir: true},
		{Path: "base/5", Dir: true},
		{Path: "base/5/1", Size: 4},
		{Path: "base/5/3", Size: 7},
		{Path: "marker", Size: 11},
	}
	missing, err := target.Prepare(files)
	after, _ := os.Stat(filepath.Join(target.Dir, "base/5/1"))
	if err != nil || !os.SameFile(before, after) || missing[target.Dir] != 7+11 {
		t.Errorf("Prepare = %v, %v; the file was moved: %t", missing, err, os.SameFile(before, after))
	}
	if hashes, _ := target.Hashes(t.Context(), files[2]); !slices.Equal(hashes, []Hash{Sum([]byte("kept"))}) {
		t.Errorf("the moved file has the hashes %x", hashes)
	}
	left, _ := filepath.Glob(seed + "/*/*")
	if _, err := os.Stat(filepath.Join(seed, "marker")); err != nil || len(left) > 0 {
		t.Errorf("the seed has kept %q; its marker: %v", left, err)
	}
}
