package repository

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
)

const pagesPerFile = 128 << 10

// logChange notes what WAL would say about file n.
func (s *store) logChange(n int, limit uint32, pages ...uint64) {
	changed := wal.ChangedRelation{
		Relation: wal.Relation{Tablespace: 1663, Database: 1, FileNode: uint32(16384 + n)}, Limit: limit,
	}
	s.summary.Relations = append(s.summary.Relations, changed)
	for _, page := range pages {
		changed.Deltas = binary.AppendUvarint(nil, page)
		s.summary.Relations = append(s.summary.Relations, changed)
	}
}

func (s *store) changePage(n int, page uint64) {
	s.write(n, int64(page)*pgdata.PageSize, pgdata.PageSize)
	s.logChange(n, wal.NoLimit, page)
}

func (s *store) overwrite(suffix string, page int64) {
	f := must(os.OpenFile(s.file(0)+suffix, os.O_WRONLY|os.O_CREATE, 0o600))
	must(f.WriteAt(binary.AppendUvarint(nil, s.rand.Uint64()), page*pgdata.PageSize))
	check(s.T, errors.Join(f.Truncate(16*pgdata.PageSize), f.Close()))
}

// Each step changes files in a way that only one part of the rule covers.
func TestRuleOfChangedBlocks(t *testing.T) {
	const pages = 1201 // in two extents, and with half a block at the end
	s := newStore(t, Access{URL: t.TempDir()}, pages*pgdata.PageSize)
	for _, suffix := range []string{".1", "_fsm", "_vm", "_other"} {
		s.overwrite(suffix, 0)
	}
	s.backUp()

	dir := t.TempDir()
	for _, step := range []struct {
		name   string
		change func()
	}{
		{"named pages", func() { s.changePage(0, 7); s.changePage(0, 1100) }},
		{"a page beyond 1 GB", func() { s.overwrite(".1", 9); s.logChange(0, wal.NoLimit, pagesPerFile+9) }},
		{"the first page", func() { s.write(0, 0, 1) }},
		{"growth", func() { s.write(0, pages*pgdata.PageSize, 9*pgdata.PageSize) }},
		{"truncation and growth", func() { s.write(0, 1191*pgdata.PageSize, 19*pgdata.PageSize); s.logChange(0, 1191) }},
		{"a shorter file on this instance", func() { check(t, os.Truncate(s.file(0), 1181*pgdata.PageSize)) }},
		{"another file", func() { s.overwrite("_other", 5) }},
		{"the maps", func() { s.overwrite("_fsm", 5); s.overwrite("_vm", 5); s.changePage(0, 7) }},
		{"a copied database", func() { s.write(0, 1<<20, 1); s.summary.Databases = []uint32{1} }},
	} {
		s.summary = &wal.Summary{}
		step.change()
		readsAll := s.summary.Databases != nil
		b := s.backUp()
		must(s.restore(b.ID, dir, ""))
		if t.Failed() || (!readsAll && b.Read > b.Size/10) {
			t.Fatalf("after %s, a backup has read %d of %d bytes", step.name, b.Read, b.Size)
		}
	}
}

// The index costs what has changed, through several replacements of its maps, while the backups that wrote them expire.
func TestIndexIsShared(t *testing.T) {
	const pages, rounds = 2048, 40
	s := newStore(t, Access{URL: t.TempDir()}, pages*pgdata.PageSize)
	first := s.backUp()
	s.summary = &wal.Summary{}
	if whole := int64(pages / 2 * blockEntrySize); s.backUp().Stored > whole/8 {
		t.Errorf("without a change, a backup stores over an eighth of the %d bytes of all entries", whole)
	}

	var b Record
	dir := t.TempDir()
	for round := range rounds {
		s.summary = &wal.Summary{}
		for range 10 {
			s.changePage(0, s.rand.Uint64N(pages))
		}
		length := uint32(pages - s.rand.IntN(8))
		check(t, os.Truncate(s.file(0), int64(length)*pgdata.PageSize))
		s.logChange(0, length)

		b = s.backUp()
		s.expireBefore(b.ID)
		if round%8 == 7 {
			must(s.restore(b.ID, dir, ""))
		}
	}
	if s.mapPack(b, 0).Backup == first.ID {
		t.Error("the changes grow without bound")
	}
}

func TestAncestorsAreBounded(t *testing.T) {
	testscope.RareCase(t)
	const initial = 8 * datacopy.BlockSize
	s := newStore(t, Access{URL: t.TempDir()}, initial)
	first := s.backUp()

	s.summary = &wal.Summary{}
	var b Record
	for n := range int64(maxAncestors + 5) {
		s.write(0, initial+n*datacopy.BlockSize, datacopy.BlockSize)
		b = s.backUp()
	}
	if len(b.Packs) > maxAncestors || b.Packs[first.ID] == nil {
		t.Errorf("a backup uses the packs of %d others, or not those of the largest", len(b.Packs))
	}
	s.expireBefore(b.ID)
	s.restoreAll()
}

// mapPack returns the pack with copy n of the first map of a backup.
func (s *store) mapPack(b Record, n int) packID {
	for number := range b.Parts {
		for piece := range must(s.open().storedPart(indexName(b.ID, number))).pieces(n) {
			return piece.in
		}
	}
	s.Fatal("the backup has no map")
	return packID{}
}

func TestLostMaps(t *testing.T) {
	s := newStore(t, Access{URL: t.TempDir()}, 3<<20, 100)
	s.backUp()
	s.summary = &wal.Summary{}
	b := s.backUp()

	// One copy suffices, and repairs the other.
	for n := range mapCopies {
		check(t, s.open().Delete(s.mapPack(b, n).name()))
		must(s.restore(b.ID, t.TempDir(), ""))
		if got := s.readBack(ReadBack{}); got.Packs.Repaired != n+1 || got.Packs.Bad != 0 {
			t.Fatalf("after the loss of copy %d: %+v", n, got)
		}
	}

	// Without any, only that file is lost, and the next backup reads it.
	check(t, s.open().removeDir(patchDir))
	_, err := s.restore(b.ID, t.TempDir(), "")
	if _, ok := errors.AsType[LostBlocksError](err); !ok {
		t.Errorf("a restore without the map: %v", err)
	}
	next := s.backUp()
	must(s.restore(next.ID, t.TempDir(), ""))
}

func TestUnfinishedBackupIsNoParent(t *testing.T) {
	s := newStore(t, Access{URL: t.TempDir()}, 8*datacopy.BlockSize)
	s.backUp()
	original := slices.Clone(must(os.ReadFile(s.file(0))))
	s.write(0, 5*pgdata.PageSize, 1) // on a timeline that is then abandoned
	_, _, err := s.begin(false)
	check(t, errors.Join(err, os.WriteFile(s.file(0), original, 0o600)))

	s.summary = &wal.Summary{}
	must(s.restore(s.backUp().ID, t.TempDir(), ""))
}
