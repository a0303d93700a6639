package backup

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// storer stores the batches of one backup. It is safe for concurrent use.
type storer struct {
	repository *Repository
	id         string
	base       *base
	reader     datacopy.Reader
	uploads    *datacopy.Limiter
	meter      meter
	packs      atomic.Int64 // that it has begun

	mu   sync.Mutex
	used packSet
	sums sizeSums // of used
}

// batchWriter builds one part of the index, with its new packs.
type batchWriter struct {
	*storer
	encoder *zstd.Encoder

	// The blocks that need no storing. Their field pack is a position in candidates.
	known      map[datacopy.Hash]block
	candidates []pack
	positions  map[uint32]uint32 // of the candidates that are in use, in the part

	frames []byte // of the last candidate, until that is stored
}

// store reads a batch and stores it as part n of the index.
func (s *storer) store(ctx context.Context, n int, batch []datacopy.Extent) error {
	buffer := newBuffer()
	defer buffers.Put(buffer)
	w := &batchWriter{
		storer:    s,
		encoder:   encoders.Get().(*zstd.Encoder),
		frames:    buffer.AvailableBuffer(),
		known:     map[datacopy.Hash]block{},
		positions: map[uint32]uint32{},
	}
	defer encoders.Put(w.encoder)
	if err := w.loadKnown(batch); err != nil {
		return err
	}

	part := indexPart{header: s.repository.header(indexName(s.id, n))}
	for _, e := range batch {
		var entries []byte
		read, found, err := s.reader.Read(ctx, e, func(data []byte) (err error) {
			s.meter.add(int64(len(data)))
			entries, err = w.add(ctx, entries, data)
			return err
		})
		if err != nil {
			return err
		}
		if found {
			part.Extents = append(part.Extents, indexedExtent{read, entries})
		}
	}
	if err := w.flush(ctx); err != nil {
		return err
	}

	part.Packs = make([]pack, len(w.positions))
	s.mu.Lock()
	for candidate, position := range w.positions {
		p := w.candidates[candidate]
		part.Packs[position] = p
		if !s.used.has(p.packID) {
			s.used.add(p.packID)
			s.sums.add(p.packID, p.Size)
		}
	}
	s.mu.Unlock()

	text, err := json.Marshal(part)
	if err != nil {
		return err
	}
	return s.repository.write(indexName(s.id, n), text)
}

// loadKnown looks up the blocks that earlier backups have had in the files of a batch.
func (w *batchWriter) loadKnown(batch []datacopy.Extent) error {
	wanted := map[string]datacopy.Extent{}
	for _, e := range batch {
		wanted[e.Path] = e
	}

	candidates := map[packID]uint32{}
	for _, name := range w.base.overlapping(batch) {
		part, err := w.base.read(name)
		if err != nil {
			return err
		}

		positions := make([]int, len(part.Packs)) // in candidates, or -1
		for i, p := range part.Packs {
			if _, listed := candidates[p.packID]; !listed && w.base.isWorthKeeping(p) {
				candidates[p.packID] = uint32(len(w.candidates))
				w.candidates = append(w.candidates, p)
			}
			if at, listed := candidates[p.packID]; listed {
				positions[i] = int(at)
			} else {
				positions[i] = -1
			}
		}

		for _, old := range part.Extents {
			e := wanted[old.Path]
			for i, b := range old.blocks() {
				at := old.Offset + int64(i)*datacopy.BlockSize
				if positions[b.pack] >= 0 && at >= e.Offset && at < e.End() {
					b.pack = uint32(positions[b.pack])
					w.known[b.hash] = b
				}
			}
		}
	}
	return nil
}

// add appends the entries for the blocks in data, and packs those that are new.
func (w *batchWriter) add(ctx context.Context, entries, data []byte) ([]byte, error) {
	for content := range slices.Chunk(data, datacopy.BlockSize) {
		hash := datacopy.Sum(content)
		b, known := w.known[hash]
		if !known {
			if len(w.frames) == 0 {
				w.candidates = append(w.candidates, pack{packID: packID{w.id, int(w.packs.Add(1) - 1)}})
			}
			last := len(w.candidates) - 1
			offset := len(w.frames)
			w.frames = w.encoder.EncodeAll(content, w.frames)
			b = block{hash: hash, pack: uint32(last), offset: uint32(offset), length: uint32(len(w.frames) - offset)}
			w.known[hash] = b

			w.candidates[last].Blocks++
			if w.candidates[last].Blocks == packBlocks || len(w.frames) >= packSize {
				if err := w.flush(ctx); err != nil {
					return nil, err
				}
			}
		}

		position, used := w.positions[b.pack]
		if !used {
			position = uint32(len(w.positions))
			w.positions[b.pack] = position
		}
		b.pack = position
		entries = b.appendTo(entries)
	}
	return entries, nil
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
	return w.repository.putPack(&w.candidates[len(w.candidates)-1], frames)
}
