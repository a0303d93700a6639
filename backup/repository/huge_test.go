package repository

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// BenchmarkHugeCatalog reports the memory of what a backup of 5 TB does with the one before: it loads the index, notes
// changes all over the data, stores some batches, checks the packs and collects garbage. The files are sparse and the
// packs empty, and only the parts of the index for those batches list all their blocks. Run it with -benchtime 1x.
func BenchmarkHugeCatalog(b *testing.B) {
	const (
		files        = 5 << 10
		fileSize     = 1 << 30
		packsPerFile = 86
		stored       = 12
	)
	dir := b.TempDir()
	r := must(Open(Access{URL: b.TempDir()}, "shop/huge"))
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	old := Record{BaseBackup: model.BaseBackup{ID: idOfDay(1), Timeline: 1, Start: 1}, SegmentSize: segment}
	old.Parts = files
	old.Packs = packSet{}
	check(r.write(packID{old.ID, 0}.name(), nil))
	check(os.Mkdir(dir+"/global", 0o700))
	var extents []datacopy.Extent
	for n := range files {
		extent := datacopy.Extent{Path: fmt.Sprint("global/", 16384+n), Size: fileSize}
		check(os.WriteFile(filepath.Join(dir, extent.Path), nil, 0o600))
		check(os.Truncate(filepath.Join(dir, extent.Path), fileSize))
		part := indexPart{header: r.header(indexName(old.ID, n)), Extents: []indexedExtent{{Extent: extent}}}
		for k := range packsPerFile {
			id := packID{old.ID, n*packsPerFile + k}
			check(os.WriteFile(filepath.Join(fmt.Sprint(r.objects), id.name()), nil, 0o600))
			old.Packs.add(id)
			part.Packs = append(part.Packs, pack{packID: id, Blocks: fileSize / datacopy.BlockSize / packsPerFile})
		}
		extents = append(extents, extent)
		if n >= stored {
			part.Extents[0].Size = datacopy.BlockSize
		}
		for k := range int(part.Extents[0].Size / datacopy.BlockSize) {
			entry := block{hash: datacopy.Sum(fmt.Append(nil, rand.Int())), pack: uint32(k % packsPerFile), length: 1}
			part.Extents[0].Blocks = entry.appendTo(part.Extents[0].Blocks)
		}
		check(r.write(indexName(old.ID, n), must(json.Marshal(part))))
	}
	check(r.write(old.dir()+"/manifest.yaml", nil))
	check(r.commit(old, ""))

	defer debug.SetMemoryLimit(debug.SetMemoryLimit(jobMemory()))
	debug.FreeOSMemory()
	check(os.WriteFile("/proc/self/clear_refs", []byte("5"), 0)) // resets VmHWM
	s := &storer{
		repository: r, id: idOfDay(2), base: must(r.loadBase(b.Context(), reuse{})), used: packSet{}, sums: sizeSums{},
		reader: datacopy.Reader{Dir: dir}, meter: datacopy.Meter{Report: func(datacopy.Progress) {}},
	}
	s.changes = datacopy.NewChanges(extents)
	for n := range uint32(files) {
		everyHundredthPage := wal.ChangedRelation{Limit: wal.NoLimit, Deltas: bytes.Repeat([]byte{100}, pagesPerFile/100)}
		everyHundredthPage.Relation = wal.Relation{Tablespace: 1664, FileNode: 16384 + n}
		s.changes.Add(wal.Summary{Relations: []wal.ChangedRelation{everyHundredthPage}})
	}
	batches := datacopy.Batches(extents)
	store := func(ctx context.Context, n int) error { return s.store(ctx, n, batches[n]) }
	check(datacopy.Each(b.Context(), stored, store))
	must(r.listPacks([]string{old.ID}))
	check(r.collectGarbage())
	b.ReportMetric(float64(must(must(procfs.Self()).NewStatus()).VmHWM>>20), "peak-MB")
}
