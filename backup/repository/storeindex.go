package repository

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// use enters a block in the part, and returns it with the position of its pack there.
func (w *batchWriter) use(b block) block {
	c := &w.candidates[b.pack]
	if c.live == 0 {
		c.position = uint32(len(w.inUse))
		w.inUse = append(w.inUse, b.pack)
	}
	c.live++

	b.pack = c.position
	return b
}

// addExtent adds an extent that has been read to the part.
func (w *batchWriter) addExtent(e datacopy.Extent, blocks []block, old *parentExtent) {
	changed, keepsMap := old.changesFromMap(blocks)
	for i, b := range blocks {
		blocks[i] = w.use(b)
	}

	indexed := indexedExtent{Extent: e}
	switch {
	case len(blocks) < leastMapped:
		indexed.Blocks = appendEntries(nil, blocks)
	case keepsMap:
		indexed.Map = w.inheritMap(old)
		for _, i := range changed {
			indexed.Map.addChange(i, blocks[i])
		}
	default:
		indexed.Map = w.beginMap(blocks)
	}
	w.extents = append(w.extents, indexed)
}

// changesFromMap returns the numbers of the blocks for which the pieces of the parent's map are outdated, and whether
// to keep those pieces. They are replaced once the changes have cost as much as that does.
func (e *parentExtent) changesFromMap(blocks []block) (changed []int, keep bool) {
	if e.blockMap == nil {
		return nil, false
	}

	outdated := make([]bool, e.mapped)
	for i := range e.blockMap.changes() {
		outdated[i] = true
	}
	for i, b := range blocks {
		if i >= min(e.mapped, len(e.blocks)) || outdated[i] || b != e.blocks[i] {
			changed = append(changed, i)
		}
	}
	return changed, e.blockMap.Spent+len(changed) < mapCopies*len(blocks)
}

// inheritMap returns the parent's map without its changes. The blocks of the extent must be in use.
func (w *batchWriter) inheritMap(old *parentExtent) *blockMap {
	m := &blockMap{Spent: old.blockMap.Spent}
	for n, pieces := range old.blockMap.Copies {
		for _, piece := range entriesOf(pieces) {
			piece.pack = uint32(old.candidates[piece.pack])
			m.Copies[n] = w.use(piece).appendTo(m.Copies[n])
		}
	}

	m.Packs = slices.Repeat([]int{-1}, len(old.blockMap.Packs))
	for i, position := range old.blockMap.Packs {
		if position < 0 || old.candidates[position] < 0 {
			continue
		}
		if c := w.candidates[old.candidates[position]]; c.live > 0 {
			m.Packs[i] = int(c.position)
		}
	}
	return m
}

// newMap is a blockMap whose pieces have yet to be stored.
type newMap struct {
	*blockMap
	content []byte
}

// beginMap returns a map of blocks that are in use, which storeMaps completes.
func (w *batchWriter) beginMap(blocks []block) *blockMap {
	m := newMap{blockMap: &blockMap{}}
	numbers := map[uint32]uint32{} // in m.Packs, by the position in the part
	for _, b := range blocks {
		if _, listed := numbers[b.pack]; !listed {
			numbers[b.pack] = uint32(len(m.Packs))
			m.Packs = append(m.Packs, int(b.pack))
		}
		b.pack = numbers[b.pack]
		m.content = b.appendTo(m.content)
	}

	w.newMaps = append(w.newMaps, m)
	return m.blockMap
}

// storeMaps stores the pieces of the new maps. Each copy gets packs of its own, so the data must have been flushed.
func (w *batchWriter) storeMaps(ctx context.Context) error {
	for n := range mapCopies {
		for _, m := range w.newMaps {
			for content := range slices.Chunk(m.content, entriesPerPiece*blockEntrySize) {
				piece, err := w.pack(ctx, datacopy.Sum(content), content)
				if err != nil {
					return err
				}
				m.Copies[n] = w.use(piece).appendTo(m.Copies[n])
			}
		}
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	return nil
}

// writePart stores the part, all of whose packs must be stored.
func (w *batchWriter) writePart(name string) error {
	part := indexPart{header: w.repository.header(name), Extents: w.extents}
	for _, n := range w.inUse {
		part.Packs = append(part.Packs, w.candidates[n].pack)
		part.Live = append(part.Live, w.candidates[n].live)
	}

	w.mu.Lock()
	for _, p := range part.Packs {
		if !w.used.has(p.packID) {
			w.used.add(p.packID)
			w.sums.add(p.packID, p.Size)
		}
	}
	w.mu.Unlock()

	text, err := json.Marshal(part)
	if err != nil {
		return err
	}
	return w.repository.write(name, text)
}
