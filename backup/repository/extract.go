package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/system/reserve"
)

// ExtractOptions says where and how Pair.Extract writes the files of a backup.
type ExtractOptions struct {
	Target  *datacopy.Target
	Durable bool // see datacopy.Target.Finish
	// Omits, unless it is nil, selects files that become holes of the right size. It is called once for each path.
	Omits func(path string) bool
	// CheckSpace is called with the bytes that are going to be written. Its error ends the extraction.
	CheckSpace func(missing reserve.Need) error
	Report     func(datacopy.Progress)

	Peers    []datacopy.Peer // instances that may have the blocks of bad packs
	ReadOnly bool            // bad packs are not recorded in the repository
	// MayLose, unless it is nil, selects files whose lost blocks are no error. Each byte of those becomes Filler.
	MayLose func(path string) bool
	Filler  byte
}

// ExtractResult is what Pair.Extract has read, and what it has found wrong with the repository.
type ExtractResult struct {
	Fetched int64 // bytes that neither the target nor its seed had
	// BadPacks has the packs that have lacked blocks, by the names of their files, with the reasons.
	BadPacks map[string]string
	// Lost has the blocks of those packs of which no intact copy was found.
	Lost []datacopy.Extent
	// Unrecorded names one of BadPacks if no block is lost, but the repository has not been told about the packs.
	Unrecorded string
}

// extractor writes the files of a backup. It is safe for concurrent use.
type extractor struct {
	ExtractOptions
	fetcher
	sizes   map[string]int64 // by path
	parts   []*indexPart     // as they are stored; nil for those that must be read again
	meter   datacopy.Meter
	fetched atomic.Int64
}

// Extract makes a directory equal to backup b of p.Repository. Every block, fetched or already there, has matched its
// hash. The blocks of bad packs are looked for in the peers, in other packs and in p.Other.
//
// It fails with a LostBlocksError if it needs a block that none of those has, and like Repository.Get if the index
// cannot be read. After a failure, the result has only the damage that it has examined.
func (p Pair) Extract(ctx context.Context, b Record, options ExtractOptions) (result ExtractResult, err error) {
	options.Report(datacopy.Progress{Step: "reading the index"})
	e := &extractor{ExtractOptions: options, fetcher: fetcher{repository: p.Repository}, sizes: map[string]int64{}}
	files, err := e.readIndex(ctx, b)
	if err != nil {
		return result, fmt.Errorf("read the index of backup %s: %w", b.ID, err)
	}

	e.meter = datacopy.Meter{Report: options.Report, Step: "restoring", Total: datacopy.TotalSize(files)}
	if err := e.prepare(files); err != nil {
		return result, err
	}

	workers := p.Repository.Spread() * datacopy.Workers()
	order := interleaved(b.Parts, workers)
	err = datacopy.EachWith(ctx, workers, b.Parts, func(ctx context.Context, n int) error {
		part, err := e.takePart(b, order[n])
		if err != nil {
			return err
		}
		return e.extractPart(ctx, part)
	})
	if err == nil && len(e.lacking) > 0 {
		result, err = e.fetchElsewhere(ctx, b, donors{Pair: p, peers: options.Peers})
	}
	if err != nil {
		return result, fmt.Errorf("extract backup %s: %w", b.ID, err)
	}

	result.Fetched = e.fetched.Load()
	return result, e.Target.Finish(ctx, b.Ending, e.Durable)
}

// interleaved returns the numbers of parts so that workers begin far apart. Neighboring parts belong to the same file,
// which takes only one write at a time.
func interleaved(parts, workers int) (order []int) {
	stretch := (parts + workers - 1) / workers
	for first := range stretch {
		for n := first; n < parts; n += stretch {
			order = append(order, n)
		}
	}
	return order
}

// prepare creates the directories and the omitted files, and checks that the other files have room.
func (e *extractor) prepare(files []datacopy.Extent) error {
	missing, err := e.Target.Prepare(files)
	if err != nil {
		return err
	}

	for _, f := range files {
		if e.Omits == nil || !e.Omits(f.Path) {
			e.sizes[f.Path] = f.Size
			continue
		}
		name := filepath.Join(e.Target.Dir, f.Path)
		if err := errors.Join(os.WriteFile(name, nil, 0o600), os.Truncate(name, f.Size)); err != nil {
			return err
		}
		missing[e.Target.Dir] -= f.Size // its tablespaces are on the same disk
		e.meter.Total -= f.Size
	}
	return e.CheckSpace(missing)
}

// keptIndex is how many bytes of an index stay in memory between its listing and its use. That suffices for 35 GB of
// small files, or some terabytes of large ones.
const keptIndex = 64 << 20

// readIndex sets e.parts, and returns the directories and files of a backup. A file ends with its first gap: what was
// read beyond that was written after a truncation, and is in the WAL.
func (e *extractor) readIndex(ctx context.Context, b Record) (files []datacopy.Extent, err error) {
	parts := make([][]datacopy.Extent, b.Parts)
	e.parts = make([]*indexPart, b.Parts)
	var size atomic.Int64
	err = datacopy.EachRequest(ctx, b.Parts, func(_ context.Context, n int) error {
		part, err := e.repository.storedPart(indexName(b.ID, n))
		for _, extent := range part.Extents {
			parts[n] = append(parts[n], extent.Extent)
		}
		e.shared.announce(part.Packs)
		if size.Add(part.memory()) <= keptIndex {
			e.parts[n] = &part
		}
		return err
	})

	for _, part := range parts {
		for _, extent := range part {
			switch last := len(files) - 1; {
			case extent.Offset == 0:
				files = append(files, extent)
			case last >= 0 && files[last].Path == extent.Path && files[last].Size == extent.Offset:
				files[last].Size += extent.Size
			}
		}
	}
	return files, err
}

// takePart returns part n of the index with all Blocks, and lets go of it.
func (e *extractor) takePart(b Record, n int) (indexPart, error) {
	part := e.parts[n]
	e.parts[n] = nil
	if part == nil {
		return e.repository.indexPart(indexName(b.ID, n))
	}
	return *part, e.repository.expand(*part)
}

func (e *extractor) extractPart(ctx context.Context, part indexPart) error {
	defer e.shared.release(part.Packs)

	needed := make([][]place, len(part.Packs))
	for _, extent := range part.Extents {
		if extent.End() > e.sizes[extent.Path] {
			continue
		}
		have, err := e.Target.Hashes(ctx, extent.Extent)
		if err != nil {
			return err
		}
		for i, b := range extent.blocks() {
			if i < len(have) && have[i] == b.hash {
				e.meter.Add(datacopy.BlockSize)
			} else {
				needed[b.pack] = append(needed[b.pack], part.place(&extent, i, b))
			}
		}
	}

	w := e.Target.NewWriter()
	err := e.fetch(ctx, part.Packs, needed, func(p place, data []byte) error {
		e.fetched.Add(int64(len(data)))
		e.meter.Add(datacopy.BlockSize)
		return errors.Join(w.WriteAt(p.path, p.offset, data), ctx.Err()) // a whole pack could fill the disk
	})
	err = errors.Join(err, w.Close())
	for _, extent := range part.Extents {
		e.Target.Settle(extent.Extent)
	}
	return err
}

// ReadFiles returns the content of those files of a backup for which want returns true, by their paths. want is called
// from several goroutines. Parts of a file that the backup has missed, because it was truncated meanwhile, are zeros.
// It fails with fs.ErrNotExist if the backup or its index is gone, and with CodeRefused if a block is lost, or the
// index is damaged or needs another key.
func (r *Repository) ReadFiles(ctx context.Context, id string, want func(string) bool) (map[string][]byte, error) {
	b, err := r.record(id)
	if err != nil {
		return nil, err
	}

	var mu sync.Mutex
	files := map[string][]byte{}
	write := func(p place, data []byte) error {
		mu.Lock()
		defer mu.Unlock()
		lacking := max(int(p.offset)+len(data)-len(files[p.path]), 0)
		files[p.path] = append(files[p.path], make([]byte, lacking)...)
		copy(files[p.path][p.offset:], data)
		return nil
	}

	f := &fetcher{repository: r}
	err = datacopy.Each(ctx, b.Parts, func(ctx context.Context, n int) error {
		part, err := r.storedPart(indexName(id, n))
		if err != nil {
			return err
		}
		part.Extents = slices.DeleteFunc(part.Extents, func(e indexedExtent) bool { return !want(e.Path) })
		if err := r.expand(part); err != nil {
			return err
		}

		needed := make([][]place, len(part.Packs))
		for _, e := range part.Extents {
			for i, b := range e.blocks() {
				needed[b.pack] = append(needed[b.pack], part.place(&e, i, b))
			}
		}
		return f.fetch(ctx, part.Packs, needed, write)
	})
	if err != nil {
		return nil, err
	}

	lost, err := donors{Pair: Pair{Repository: r}}.find(ctx, f.lacking, write)
	return files, cmp.Or(err, f.failure(lost))
}
