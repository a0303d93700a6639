package repository

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"filippo.io/age"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/reserve"
)

// store backs up a directory of random files, without PostgreSQL.
type store struct {
	*testing.T
	access Access
	dir    string
	random *rand.ChaCha8
	rand   *rand.Rand
	wrap   func(objects) objects               // may be nil
	states map[string]map[string]datacopy.Hash // of dir, by the ID of its backup
	day    int

	summary *wal.Summary // of the changes since the last backup; if nil, a backup reads everything
}

func newStore(t *testing.T, access Access, sizes ...int) *store {
	s := &store{
		T: t, access: access, dir: t.TempDir(), random: rand.NewChaCha8([32]byte{}),
		states: map[string]map[string]datacopy.Hash{},
	}
	s.rand = rand.New(s.random)
	check(t, errors.Join(os.MkdirAll(s.dir+"/base/1", 0o700), os.Mkdir(s.dir+"/global", 0o700),
		os.Mkdir(s.dir+"/pg_wal", 0o700), os.WriteFile(s.dir+"/PG_VERSION", []byte("15\n"), 0o600)))
	for n, size := range sizes {
		s.write(n, 0, size)
	}
	return s
}

func (s *store) file(n int) string { return fmt.Sprint(s.dir, "/base/1/", 16384+n) }

func (s *store) write(n int, offset int64, size int) {
	data := make([]byte, size)
	_, _ = s.random.Read(data)
	f := must(os.OpenFile(s.file(n), os.O_WRONLY|os.O_CREATE, 0o600))
	must(f.WriteAt(data, offset))
	check(s.T, f.Close())
}

// changePages overwrites a share of the pages of a file, at random.
func (s *store) changePages(n int, percent int64) {
	pages := must(os.Stat(s.file(n))).Size() >> 13
	for range pages * percent / 100 {
		s.write(n, s.rand.Int64N(pages)<<13, 100)
	}
}

func (s *store) open() *Repository {
	r := must(Open(s.access, "shop/blocks"))
	if s.wrap != nil {
		r.objects = s.wrap(r.objects)
	}
	return r
}

// begin stores a backup, and returns the function that commits it.
func (s *store) begin(full bool) (b Record, commit func() error, err error) {
	j := &creator{Create: Create{DataDir: s.dir}, report: func(datacopy.Progress) {}}
	j.Repository = s.open()
	s.day++
	b = Record{BaseBackup: model.BaseBackup{ID: idOfDay(s.day), Timeline: 1, Start: 1}, SegmentSize: segment}
	check(s.T, j.Repository.write(b.dir()+"/manifest.yaml", nil))
	base := must(j.Repository.loadBase(s.Context(), reuse{full: full}))
	from := source{files: must(datacopy.List(s.dir))}
	if s.summary != nil {
		from.changes = datacopy.NewChanges(from.files)
		from.changes.Add(*s.summary)
	}
	err = j.storeFiles(s.Context(), &b, base, from)
	b.Stored = j.Repository.written.Load()
	s.states[b.ID] = stateOf(s.dir)
	return b, func() error { return j.Repository.commit(b, base.newest) }, err
}

func (s *store) backUp() Record {
	s.Helper()
	b, commit, err := s.begin(false)
	check(s.T, errors.Join(err, commit()))
	return b
}

// stateOf returns the hashes of the files in base.
func stateOf(dir string) map[string]datacopy.Hash {
	state := map[string]datacopy.Hash{}
	for _, name := range must(filepath.Glob(dir + "/base/1/*")) {
		state[filepath.Base(name)] = datacopy.Sum(must(os.ReadFile(name)))
	}
	return state
}

// into returns the options for a plain extraction into dir.
func into(dir string) ExtractOptions {
	return ExtractOptions{
		Target: &datacopy.Target{Dir: dir, Link: func(e datacopy.Extent) string {
			if e.Location == "" {
				return ""
			}
			return dir + "-tablespace-" + filepath.Base(e.Path)
		}},
		CheckSpace: func(reserve.Need) error { return nil },
		Report:     func(datacopy.Progress) {},
	}
}

// restore extracts a backup and checks the result. It returns the bytes of the blocks that were fetched.
func (s *store) restore(id, dir, seed string) (int64, error) {
	s.Helper()
	r := s.open()
	options := into(dir)
	options.Target.Seed = seed
	result, err := Pair{Repository: r}.Extract(s.Context(), must(r.record(id)), options)
	if err == nil && !maps.Equal(stateOf(dir), s.states[id]) {
		s.Errorf("backup %s is restored with other files", id)
	}
	return result.Fetched, err
}

func (s *store) restoreAll() {
	s.Helper()
	dir := s.TempDir() // each finds the one before
	for _, b := range must(s.open().Records()) {
		if _, err := s.restore(b.ID, dir, ""); err != nil {
			s.Error(err)
		}
	}
}

func (s *store) expireBefore(id string) {
	r := s.open()
	check(s.T, errors.Join(r.deleteRecords(func(other string) bool { return other < id }), r.collectGarbage()))
}

func (s *store) packs() (names []string, size int64) {
	names = must(filepath.Glob(s.access.URL + "/shop/blocks/packs-*/*"))
	for _, name := range names {
		size += must(os.Stat(name)).Size()
	}
	return names, size
}

// testIncrements runs on each kind of repository, with a key.
func testIncrements(t *testing.T, access Access) {
	access.Identities = must(age.GenerateX25519Identity()).String()
	s := newStore(t, access, 20<<20, 0, 8192, 100)
	first := s.backUp()
	s.changePages(0, 1)
	second := s.backUp()
	if second.Stored > first.Stored/20 {
		t.Errorf("after a change of 1%%, a backup stores %d bytes; the first stored %d", second.Stored, first.Stored)
	}
	if fetched := must(s.restore(first.ID, t.TempDir(), s.dir)); fetched == 0 || fetched > first.Size/20 {
		t.Errorf("a restore beside newer data has fetched %d bytes", fetched)
	}
	if !maps.Equal(stateOf(s.dir), s.states[second.ID]) {
		t.Error("the restore has changed its seed")
	}
	s.expireBefore(second.ID)
	s.restoreAll()

	// After a change of the key, a new backup must not depend on the old one.
	next := must(age.GenerateX25519Identity()).String()
	s.access.Identities = next + "\n" + access.Identities
	third := s.backUp()
	s.access.Identities = next
	must(s.restore(third.ID, t.TempDir(), ""))
}

// Files change, grow, shrink, come and go. Every retained backup stays exact, and the repository stays small.
func TestBackupsOfRandomChanges(t *testing.T) {
	testscope.RareCase(t)
	const files, kept = 6, 3
	s := newStore(t, Access{URL: t.TempDir()}, 9<<20, 1<<20)
	var ids []string
	for round := range 25 {
		s.changePages(0, 30)
		switch n := 1 + s.rand.IntN(files); s.rand.IntN(3) {
		case 0:
			s.write(n, s.rand.Int64N(1<<20), s.rand.IntN(1<<20))
		case 1:
			_ = os.Truncate(s.file(n), s.rand.Int64N(1<<19)) // it may not exist
		default:
			_ = os.Remove(s.file(n))
		}
		ids = append(ids, s.backUp().ID)
		if s.expireBefore(ids[max(len(ids)-kept, 0)]); round%6 == 0 {
			s.restoreAll()
		}
	}
	last := s.backUp()
	s.expireBefore(last.ID)
	if _, size := s.packs(); size > 4*last.Size {
		t.Errorf("one backup of %d bytes takes %d in the repository", last.Size, size)
	}
}

// failing refuses to store or read packs once a number of bytes has passed.
type failing struct {
	objects
	left *atomic.Int64
}

func (f failing) Put(name string, content io.Reader) error {
	if IsPack(name) && f.left.Add(-content.(*bytes.Reader).Size()) < 0 {
		return errors.New("the repository is full")
	}
	return f.objects.Put(name, content)
}

func (f failing) Get(name string) (io.ReadCloser, error) {
	if IsPack(name) && f.left.Add(-must(f.Sizes(filepath.Dir(name)))[filepath.Base(name)]) < 0 {
		return nil, errors.New("the connection is lost")
	}
	return f.objects.Get(name)
}

func (s *store) failAfter(bytes int64) {
	left := &atomic.Int64{}
	left.Store(bytes)
	s.wrap = func(o objects) objects { return failing{o, left} }
}

func TestInterruptedCopiesResume(t *testing.T) {
	testscope.RareCase(t)
	const size = 192 << 20
	s := newStore(t, Access{URL: t.TempDir()}, size)
	s.failAfter(size * 9 / 10)
	if _, _, err := s.begin(false); err == nil {
		t.Fatal("a backup into a full repository has succeeded")
	}
	s.wrap = nil
	inFlight := int64(datacopy.Workers()) * 8 << 20
	b := s.backUp()
	if b.Stored > size/10+inFlight {
		t.Errorf("the second attempt has stored %d MiB", b.Stored>>20)
	}
	if check(t, s.open().collectGarbage()); len(must(s.open().List(backupPrefix+idOfDay(1)))) > 0 {
		t.Error("the index of the first attempt is left")
	}
	dir := t.TempDir()
	s.failAfter(size * 3 / 4)
	if _, err := s.restore(b.ID, dir, ""); err == nil || errors.Is(err, model.ErrDamaged) {
		t.Fatalf("a restore that loses its connection: %v", err)
	}
	s.wrap = nil
	if fetched := must(s.restore(b.ID, dir, "")); fetched > size/2 {
		t.Errorf("the second restore has fetched %d MiB", fetched>>20)
	}
}

func TestFlawedFilesFailARestore(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(packs []string, index string) error
		want  string
	}{
		"missing pack": {func(p []string, _ string) error { return os.Remove(p[0]) }, isMissing},
		"cut pack":     {func(p []string, _ string) error { return os.Truncate(p[0], 1000) }, "damaged"},
		"swapped pack": {func(p []string, _ string) error {
			return os.WriteFile(p[0], must(os.ReadFile(p[1])), 0)
		}, "damaged"},
		"flipped bit": {func(p []string, _ string) error {
			data := must(os.ReadFile(p[0]))
			data[len(data)/2] ^= 1
			return os.WriteFile(p[0], data, 0)
		}, "damaged"},
		"missing index": {func(_ []string, i string) error { return os.Remove(i + "1") }, "no such file"},
		"swapped index": {func(_ []string, i string) error { return os.Rename(i+"1", i+"0") }, "index.00000"},
	} {
		for _, key := range []string{"", must(age.GenerateX25519Identity()).String()} {
			s := newStore(t, Access{URL: t.TempDir(), Identities: key}, 100_000, 8<<20)
			b := s.backUp()
			packs, _ := s.packs()
			check(t, c.spoil(packs, s.access.URL+"/shop/blocks/"+b.dir()+"/index.00000"))
			if _, err := s.restore(b.ID, t.TempDir(), ""); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s, key %t: %v", name, key != "", err)
			}
			next, commit, err := s.begin(false)
			check(t, errors.Join(err, commit()))
			must(s.restore(next.ID, t.TempDir(), ""))
		}
	}
}

func TestCollectorsBesideABackup(t *testing.T) {
	s := newStore(t, Access{URL: t.TempDir()}, 2<<20)
	s.backUp()
	s.changePages(0, 100)
	second := s.backUp()
	s.changePages(0, 5)
	_, commit, err := s.begin(false)
	var collectors sync.WaitGroup
	for range 2 {
		collectors.Go(func() {
			r := s.open()
			err := errors.Join(r.deleteRecords(func(id string) bool { return id < second.ID }), r.collectGarbage())
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Error(err)
			}
		})
	}
	collectors.Wait()
	check(t, errors.Join(err, commit()))
	s.restoreAll()

	// A backup whose base is deleted, or that another overtakes, may have lost packs.
	for _, disturb := range []func(){
		func() { check(t, s.open().remove(newestID(must(s.open().List(catalogDir))))) },
		func() { s.changePages(0, 100); s.expireBefore(s.backUp().ID) },
	} {
		b, commit, _ := s.begin(false)
		disturb()
		if err := commit(); model.CodeOf(err) != model.CodeConflict ||
			slices.Contains(must(s.open().List(catalogDir)), b.ID+".json") {
			t.Errorf("committing a backup without its base: %v", err)
		}
		s.restoreAll()
	}
}

// A file that was truncated and grew again during a backup ends at its gap.
func TestFileEndsAtItsFirstGap(t *testing.T) {
	r := must(Open(Access{URL: t.TempDir()}, "shop/1"))
	part := indexPart{header: r.header(indexName("1", 0)), Packs: []pack{{}}}
	for _, e := range []datacopy.Extent{
		{Path: "a", Size: 1 << 14},
		{Path: "a", Offset: 1 << 14, Size: 1},
		{Path: "a", Offset: 1 << 15, Size: 1},
		{Path: "b", Offset: 1 << 14, Size: 1},
	} {
		part.Extents = append(part.Extents, indexedExtent{Extent: e, Blocks: block{}.appendTo(nil)})
	}
	check(t, r.write(indexName("1", 0), must(json.Marshal(part))))
	e := &extractor{fetcher: fetcher{repository: r}}
	files := must(e.readIndex(context.Background(), Record{BaseBackup: model.BaseBackup{ID: "1"}, Parts: 1}))
	if !slices.Equal(files, []datacopy.Extent{{Path: "a", Size: 1<<14 + 1}}) {
		t.Errorf("files: %+v", files)
	}
}

func FuzzIndexPart(f *testing.F) {
	f.Add(`{"packs":[{"backup":"1"}],"extents":[{"path":"a","size":1,"blocks":"` + strings.Repeat("A", 38) + `=="}]}`)
	f.Add(`{"extents":[{"path":"../a"}]}`)
	entry := `"` + strings.Repeat("A", 38) + `=="`
	f.Add(`{"packs":[{}],"extents":[{"path":"a","size":1,"map":{"packs":[0],"copies":[` + entry + `,` + entry + `]}}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		var part indexPart
		if json.Unmarshal([]byte(text), &part) != nil || !part.valid() {
			return
		}
		(&base{live: map[string][]uint16{}}).countLive(part)
		for _, e := range part.Extents {
			if e.Map != nil {
				e.Blocks = e.Map.entries(blocksIn(e.Size), map[datacopy.Hash][]byte{{}: []byte(text)})
			}
			if !refersToPacks(e.Blocks, len(part.Packs)) || !strings.HasPrefix(filepath.Join("/data", e.Path), "/data") {
				t.Errorf("%q is accepted", e.Path)
			}
		}
	})
}
