package repository

import (
	"context"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// storer stores the batches of one backup. It is safe for concurrent use.
type storer struct {
	repository *Repository
	id         string
	base       *base
	changes    *datacopy.Changes // since base.parent; nil if everything must be read
	reader     datacopy.Reader
	uploads    *datacopy.Limiter
	meter      datacopy.Meter
	packs      atomic.Int64 // that it has begun
	read       atomic.Int64 // bytes

	mu   sync.Mutex
	used packSet
	sums sizeSums // of used
}

// batchWriter builds one part of the index, with its new packs. Until it uses a block, the field pack of that is a
// position in candidates.
type batchWriter struct {
	*storer
	encoder *blockEncoder

	known      map[datacopy.Hash]block // the blocks that need no storing
	candidates []candidate
	numbers    map[packID]int // of the earlier packs in candidates
	frames     []byte         // of the last candidate, until that is stored

	inUse   []uint32 // the candidates that are in the part
	extents []indexedExtent
	newMaps []newMap
}

// candidate is a pack that the part may refer to.
type candidate struct {
	pack
	live     int    // see indexPart.Live
	position uint32 // in the part, if live is not 0
}

// parentExtent is what the parent of a backup has for an extent of a batch.
type parentExtent struct {
	datacopy.Extent
	unchanged []bool  // see datacopy.Changes
	inherited []bool  // unchanged, and whole in a pack that may be used
	blocks    []block // a zero one if the parent has none that may be used
	sameSize  bool    // the parent has an extent with the same bounds

	blockMap   *blockMap // nil unless one begins at the same offset, and may be used
	mapped     int       // the number of blocks that it stands for
	candidates []int     // for the packs of its part, the positions in batchWriter.candidates, or -1
}

// store reads a batch and stores it as part n of the index.
func (s *storer) store(ctx context.Context, n int, batch []datacopy.Extent) error {
	buffer := newBuffer()
	defer buffers.Put(buffer)
	w := &batchWriter{
		storer:  s,
		encoder: blockEncoders.Get().(*blockEncoder),
		frames:  buffer.AvailableBuffer(),
		known:   map[datacopy.Hash]block{},
		numbers: map[packID]int{},
	}
	defer blockEncoders.Put(w.encoder)

	parent, err := w.loadKnown(batch)
	if err != nil {
		return err
	}
	for _, e := range batch {
		w.encoder.beginFile()
		if err := w.storeExtent(ctx, e, parent[e.Path]); err != nil {
			return err
		}
	}

	if err := w.flush(ctx); err != nil {
		return err
	}
	if err := w.storeMaps(ctx); err != nil {
		return err
	}
	return w.writePart(indexName(s.id, n))
}

// loadKnown looks up the blocks that earlier backups have had in the files of a batch. It returns those of the parent,
// by path.
func (w *batchWriter) loadKnown(batch []datacopy.Extent) (map[string]*parentExtent, error) {
	parent := map[string]*parentExtent{}
	for _, e := range batch {
		unchanged := w.changes.Unchanged(e)
		parent[e.Path] = &parentExtent{
			Extent:    e,
			unchanged: unchanged,
			inherited: make([]bool, len(unchanged)),
			blocks:    make([]block, blocksIn(e.Size)),
		}
	}

	for _, name := range w.base.overlapping(batch) {
		part, err := w.base.read(name)
		if err != nil {
			return nil, err
		}
		part.Extents = slices.DeleteFunc(part.Extents, func(e indexedExtent) bool { return parent[e.Path] == nil })
		if err := w.base.repository.expand(part); err != nil {
			return nil, err
		}

		candidates := w.addCandidates(part.Packs)
		isParent := path.Dir(name) == w.base.parent.dir()
		for _, old := range part.Extents {
			w.noteBlocks(parent[old.Path], old, candidates, isParent)
			if isParent {
				parent[old.Path].noteMap(old, candidates)
			}
		}
	}
	return parent, nil
}

// addCandidates returns the positions of packs in w.candidates, or -1 for one that is not worth keeping.
func (w *batchWriter) addCandidates(packs []pack) (positions []int) {
	for _, p := range packs {
		position, listed := w.numbers[p.packID]
		switch {
		case listed:
		case w.base.isWorthKeeping(p):
			position = len(w.candidates)
			w.numbers[p.packID] = position
			w.candidates = append(w.candidates, candidate{pack: p})
		default:
			position = -1
		}
		positions = append(positions, position)
	}
	return positions
}

// noteBlocks enters the blocks that an earlier backup has in the range of e. Those of an unfinished one are only known
// by their hashes: nothing tells when they were read.
func (w *batchWriter) noteBlocks(e *parentExtent, old indexedExtent, candidates []int, isParent bool) {
	shift := int((old.Offset - e.Offset) / datacopy.BlockSize)
	whole := int(old.Size / datacopy.BlockSize)
	e.sameSize = e.sameSize || (isParent && old.Offset == e.Offset && old.Size == e.Size)
	for i, b := range old.blocks() {
		at := shift + i
		if at < 0 || at >= len(e.blocks) || candidates[b.pack] < 0 || b.length == 0 {
			continue
		}

		b.pack = uint32(candidates[b.pack])
		if isParent {
			e.blocks[at] = b
		}
		if isParent && i < whole && at < len(e.unchanged) && e.unchanged[at] {
			e.inherited[at] = true
		} else {
			w.known[b.hash] = b
		}
	}
}

// noteMap sets e.blockMap if that of the parent may be used.
func (e *parentExtent) noteMap(old indexedExtent, candidates []int) {
	if old.Map == nil || old.Map.flawed || old.Offset != e.Offset {
		return
	}
	for _, piece := range entriesOf(slices.Concat(old.Map.Copies[:]...)) {
		if candidates[piece.pack] < 0 {
			return
		}
	}

	e.blockMap = old.Map
	e.mapped = blocksIn(old.Size)
	e.candidates = candidates
}

// storeExtent reads the blocks of an extent that it cannot inherit, and packs those that are new.
func (w *batchWriter) storeExtent(ctx context.Context, e datacopy.Extent, old *parentExtent) error {
	if old.sameSize && !slices.Contains(old.blocks, block{}) && w.changes.Untouched(e) {
		w.meter.Add(e.Size)
		w.addExtent(e, slices.Clone(old.blocks), old)
		return nil
	}

	blocks := make([]block, 0, len(old.blocks))
	inheritUpTo := func(size int64) {
		if n := blocksIn(size); n > len(blocks) {
			w.meter.Add(int64(n-len(blocks)) * datacopy.BlockSize)
			blocks = append(blocks, old.blocks[len(blocks):n]...)
		}
	}

	read, found, err := w.reader.ReadExcept(ctx, e, old.inherited, func(offset int64, data []byte) (err error) {
		inheritUpTo(offset - e.Offset)
		w.meter.Add(int64(len(data)))
		w.read.Add(int64(len(data)))
		blocks, err = w.add(ctx, blocks, data)
		return err
	})
	if err != nil || !found {
		return err
	}

	inheritUpTo(read.Size)
	w.addExtent(read, blocks, old)
	return nil
}

// add appends the blocks in data, and packs those that are new.
func (w *batchWriter) add(ctx context.Context, blocks []block, data []byte) (_ []block, err error) {
	for content := range slices.Chunk(data, datacopy.BlockSize) {
		hash := datacopy.Sum(content)
		b, known := w.known[hash]
		if !known {
			b, err = w.pack(ctx, hash, content)
			if err != nil {
				return nil, err
			}
			w.known[hash] = b
		}
		blocks = append(blocks, b)
	}
	return blocks, nil
}

// pack adds a block to the current pack, and stores that once it is full.
func (w *batchWriter) pack(ctx context.Context, hash datacopy.Hash, content []byte) (block, error) {
	if len(w.frames) == 0 {
		w.candidates = append(w.candidates, candidate{pack: pack{packID: packID{w.id, int(w.packs.Add(1) - 1)}}})
	}
	last := len(w.candidates) - 1
	offset := len(w.frames)
	w.frames = w.encoder.appendFrame(w.frames, content)
	b := block{hash: hash, pack: uint32(last), offset: uint32(offset), length: uint32(len(w.frames) - offset)}

	w.candidates[last].Blocks++
	if w.candidates[last].Blocks == packBlocks || len(w.frames) >= packSize {
		return b, w.flush(ctx)
	}
	return b, nil
}

func (w *batchWriter) flush(ctx context.Context) error {
	frames := w.frames
	w.frames = w.frames[:0]
	if len(frames) == 0 {
		return nil
	}
	if err := w.uploads.Wait(ctx, len(frames)); err != nil {
		return err
	}
	return w.repository.putPack(&w.candidates[len(w.candidates)-1].pack, frames)
}
