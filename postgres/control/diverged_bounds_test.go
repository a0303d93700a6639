package control

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

func TestDivergedWALIsBounded(t *testing.T) {
	i := newInstance(&Handle{Options: Options{Data: t.TempDir(), Name: "shop-1", Incarnation: "aaaaaaaa"}})
	var dirs []string
	for n, commits := range []int{5, 7, 0, 9} {
		d := model.DivergedWAL{Timeline: model.Timeline(n + 1), Commits: commits}
		dirs = append(dirs, i.divergedSet(&d))
		if err := errors.Join(os.MkdirAll(dirs[n], 0o700), writeDivergedSet(dirs[n], d)); err != nil {
			t.Fatal(err)
		}
	}
	err := i.pruneDivergedSets()
	left := slices.DeleteFunc(slices.Clone(dirs), func(dir string) bool { return !userfs.Own.Exists(dir) })
	if err != nil || !slices.Equal(left, []string{dirs[1], dirs[3]}) {
		t.Errorf("want the latest two with commits, got %v, %v", left, err)
	}

	const size = 1 << 20
	w := localWAL{dir: t.TempDir(), newest: 1, segmentSize: size}
	to := t.TempDir()
	for n := range model.LSN(4) {
		path := filepath.Join(w.dir, wal.SegmentName(1, n*size, size))
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d := &model.DivergedWAL{From: size + 40, To: 3*size + 40}
	err = w.copySegments(t.Context(), d, to, 2*size+1)
	copied, _ := filepath.Glob(filepath.Join(to, "*"))
	if err != nil || !d.Partial || len(copied) != 2 || filepath.Base(copied[0]) != "000000010000000000000001" {
		t.Errorf("copied %v, partial: %v, error: %v", copied, d.Partial, err)
	}
}
