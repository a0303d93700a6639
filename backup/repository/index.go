package repository

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"iter"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
)

const (
	indexStream = "index"
	// blockEntrySize is that of an entry in indexedExtent.Blocks.
	blockEntrySize = len(datacopy.Hash{}) + 3*4
	// maxResumed is the number of unfinished backups whose indexes the next one reads.
	maxResumed = 16
	// maxAncestors is the number of earlier backups whose packs a backup uses. Each costs every check a listing, and rows
	// that never change would keep all of them in use.
	maxAncestors = 256
)

func indexName(id string, n int) string { return partName(backupPrefix+id+"/"+indexStream, n) }

// indexPart is the content of a file of a backup's index, as JSON. The parts together list all directories and files,
// sorted by path and offset. Each is written once its packs are stored, so an unfinished backup has some of them.
type indexPart struct {
	header
	Packs   []pack          `json:"packs"`
	Live    []int           `json:"live,omitempty"` // for each of Packs, how many entries refer to it
	Extents []indexedExtent `json:"extents"`
}

type indexedExtent struct {
	datacopy.Extent
	// Blocks has 28 bytes for each block: its datacopy.Hash, and then, as big-endian numbers of 32 bits, the position of
	// its pack in indexPart.Packs and the offset and length of its frame there, before encryption.
	Blocks []byte `json:"blocks,omitempty"`
	// Map is stored instead of Blocks if the extent is large.
	Map *blockMap `json:"map,omitempty"`
}

// block is an entry of indexedExtent.Blocks.
type block struct {
	hash                 datacopy.Hash
	pack, offset, length uint32
}

func (b block) appendTo(entries []byte) []byte {
	entries = append(entries, b.hash[:]...)
	for _, n := range [...]uint32{b.pack, b.offset, b.length} {
		entries = binary.BigEndian.AppendUint32(entries, n)
	}
	return entries
}

func appendEntries(entries []byte, blocks []block) []byte {
	entries = slices.Grow(entries, len(blocks)*blockEntrySize)
	for _, b := range blocks {
		entries = b.appendTo(entries)
	}
	return entries
}

func parseEntry(entry []byte) block {
	number := func(n int) uint32 { return binary.BigEndian.Uint32(entry[len(datacopy.Hash{})+4*n:]) }
	return block{hash: datacopy.Hash(entry), pack: number(0), offset: number(1), length: number(2)}
}

func entriesOf(entries []byte) iter.Seq2[int, block] {
	return func(yield func(int, block) bool) {
		for i := range len(entries) / blockEntrySize {
			if !yield(i, parseEntry(entries[i*blockEntrySize:])) {
				return
			}
		}
	}
}

func (e *indexedExtent) blocks() iter.Seq2[int, block] { return entriesOf(e.Blocks) }

// blocksIn returns how many blocks a number of bytes takes.
func blocksIn(size int64) int {
	return int((uint64(size) + datacopy.BlockSize - 1) / datacopy.BlockSize)
}

// place is where a block belongs.
type place struct {
	block
	in           packID
	path         string
	offset, size int64
}

func (p place) extent() datacopy.Extent {
	return datacopy.Extent{Path: p.path, Offset: p.offset, Size: p.size}
}

func (p place) stored() storedBlock { return storedBlock{p.in, p.hash} }

// place returns that of block i of an extent.
func (p indexPart) place(e *indexedExtent, i int, b block) place {
	offset := e.Offset + int64(i)*datacopy.BlockSize
	return place{b, p.Packs[b.pack].packID, e.Path, offset, min(datacopy.BlockSize, e.End()-offset)}
}

// places yields those of all blocks, including the pieces of maps.
func (p indexPart) places(yield func(place) bool) {
	for _, e := range p.Extents {
		for i, b := range e.blocks() {
			if !yield(p.place(&e, i, b)) {
				return
			}
		}
	}

	for n := range mapCopies {
		for piece := range p.pieces(n) {
			if !yield(piece) {
				return
			}
		}
	}
}

// memory estimates the bytes that a stored part takes.
func (p indexPart) memory() int64 {
	const perPack, perExtent = 64, 200
	size := perPack*len(p.Packs) + perExtent*len(p.Extents)
	for _, e := range p.Extents {
		size += len(e.Blocks)
		if e.Map != nil {
			size += mapCopies*len(e.Map.Copies[0]) + len(e.Map.Changes)
		}
	}
	return int64(size)
}

func (p indexPart) valid() bool {
	mapped := 0
	for _, e := range p.Extents {
		if e.Map != nil {
			mapped += blocksIn(e.Size)
		}
		if !e.valid(len(p.Packs)) || mapped > maxMapped {
			return false
		}
	}

	isForged := func(p pack) bool { return p.Number < 0 || p.Number >= maxPackNumber }
	return !slices.ContainsFunc(p.Packs, isForged) && (p.Live == nil || len(p.Live) == len(p.Packs))
}

func (e *indexedExtent) valid(packs int) bool {
	switch {
	case !filepath.IsLocal(e.Path) || e.Offset < 0 || e.Size < 0:
		return false
	case e.Map != nil:
		return e.Blocks == nil && e.Map.valid(blocksIn(e.Size), packs)
	}
	return len(e.Blocks) == blocksIn(e.Size)*blockEntrySize && refersToPacks(e.Blocks, packs)
}

// refersToPacks reports whether all entries refer to one of a number of packs.
func refersToPacks(entries []byte, packs int) bool {
	for _, b := range entriesOf(entries) {
		if int(b.pack) >= packs {
			return false
		}
	}
	return true
}

// storedPart reads a part of an index. Its large extents lack their Blocks; see expand.
func (r *Repository) storedPart(name string) (indexPart, error) {
	return readRecord(r, name, indexPart.valid)
}

// indexPart reads a part of an index with all Blocks.
func (r *Repository) indexPart(name string) (indexPart, error) {
	part, err := r.storedPart(name)
	if err != nil {
		return part, err
	}
	return part, r.expand(part)
}

// base is what a new backup may reuse: the newest complete backup, and the unfinished ones after it. Their blocks are
// looked up only in the parts that cover the same files, so memory does not grow with the size of the cluster.
type base struct {
	repository *Repository
	newest     string    // the ID of that backup, even if it cannot be used; empty if there is none
	parent     Record    // that backup, if it can be used
	latest     string    // the highest ID of any backup
	usable     packSizes // as they are listed, without those that reuse rules out
	parts      []partRange

	mu   sync.Mutex
	live map[string][]uint16 // by packID, how many blocks of the newest backup are in the pack
}

// partRange is the span of a part of an index.
type partRange struct {
	name        string
	first, last datacopy.Extent
}

// loadBase reads the indexes that a new backup builds on. It ignores whatever is missing or damaged, and what needs
// another key than the current one: that would be needed forever.
func (r *Repository) loadBase(ctx context.Context, allowed reuse) (*base, error) {
	records, err := r.List(catalogDir)
	dirs, dirsErr := r.List("")
	if err := errors.Join(err, dirsErr); err != nil {
		return nil, err
	}

	b := &base{repository: r.strict(), newest: newestID(records), usable: packSizes{}, live: map[string][]uint16{}}
	b.latest = b.newest

	var names []string
	if b.newest != "" && !allowed.full {
		if err := b.loadParent(); err != nil {
			return nil, err
		}
	}
	for n := range b.parent.Parts {
		names = append(names, indexName(b.newest, n))
	}

	dirs, err = r.withoutAsides(dirs)
	if err != nil && !lacksKey(err) { // the indexes of such a branch cannot be read either
		return nil, err
	}
	resumed, err := b.findUnfinished(dirs)
	if err != nil {
		return nil, err
	}

	if err := allowed.narrow(ctx, r, b.usable); err != nil {
		return nil, err
	}

	all := append(names, resumed...)
	b.parts = make([]partRange, len(all))
	return b, datacopy.Each(ctx, len(all), func(_ context.Context, i int) error {
		part, err := b.read(all[i])
		if len(part.Extents) > 0 {
			b.parts[i] = partRange{all[i], part.Extents[0].Extent, part.Extents[len(part.Extents)-1].Extent}
		}
		if i < len(names) {
			b.countLive(part)
		}
		return err
	})
}

// loadParent makes the packs of the newest backup usable, unless its record has a flaw.
func (b *base) loadParent() error {
	parent, err := b.repository.record(b.newest)
	if err != nil && isFlaw(err) {
		return nil
	}
	if err != nil {
		return err
	}

	b.parent = parent
	b.usable, err = b.repository.listPacks(slices.Collect(maps.Keys(parent.Packs)))
	for backup, sizes := range b.usable {
		maps.DeleteFunc(sizes, func(n int, _ int64) bool { return !parent.Packs.has(packID{backup, n}) })
	}
	if len(b.usable) > maxAncestors {
		b.usable.dropSmallest(len(b.usable) - maxAncestors*7/8) // their blocks are stored again, in one directory
	}
	return err
}

// findUnfinished makes the packs of the backups after the newest usable, and returns the parts of their indexes.
func (b *base) findUnfinished(dirs []string) (parts []string, err error) {
	var ids []string
	indexes := 0
	for _, dir := range slices.Backward(dirs) {
		id, isBackup := strings.CutPrefix(dir, backupPrefix)
		if !isBackup || id <= b.newest || Began(id).IsZero() {
			continue
		}
		ids = append(ids, id)
		b.latest = max(b.latest, id)
		if indexes == maxResumed {
			continue // later indexes refer to its packs
		}

		names, err := b.repository.List(dir)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if n, err := strconv.Atoi(strings.TrimPrefix(name, indexStream+".")); err == nil {
				parts = append(parts, indexName(id, n))
			}
		}
		if len(names) > 1 { // beside manifest.yaml
			indexes++
		}
	}

	present, err := b.repository.listPacks(ids)
	maps.Copy(b.usable, present)
	return parts, err
}

// isFlaw reports whether err is about the file that was read, rather than the repository.
func isFlaw(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || model.CodeOf(err) == model.CodeRefused
}

// read returns a stored part, which is empty if it has a flaw.
func (b *base) read(name string) (indexPart, error) {
	part, err := b.repository.storedPart(name)
	if err != nil && isFlaw(err) {
		return indexPart{}, nil
	}
	if err != nil {
		return indexPart{}, err
	}
	return part, nil
}

func (b *base) countLive(part indexPart) {
	live := part.Live
	if live == nil { // an index of baseBackupFormat
		live = make([]int, len(part.Packs))
		for at := range part.places {
			live[at.pack]++
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	for i, p := range part.Packs {
		counts := b.live[p.Backup]
		counts = append(counts, make([]uint16, max(p.Number+1-len(counts), 0))...)
		counts[p.Number] = uint16(min(int(counts[p.Number])+live[i], packBlocks))
		b.live[p.Backup] = counts
	}
}

// isWorthKeeping reports whether a new backup may refer to p. Once most blocks of a pack are outdated, the others are
// stored again, so that it can expire and a restore fetches at most four times what it needs. The limit varies, or a
// cluster that changes evenly would be stored again all at once.
func (b *base) isWorthKeeping(p pack) bool {
	if b.usable.of(p.packID) != p.Size {
		return false
	}
	if p.Backup > b.newest {
		return true
	}

	counts := b.live[p.Backup]
	leastLivePercent := 50 - p.Number%26
	return p.Number < len(counts) && 100*int(counts[p.Number]) >= leastLivePercent*p.Blocks
}

// overlapping returns the names of the parts that may have blocks of a batch.
func (b *base) overlapping(batch []datacopy.Extent) (names []string) {
	endsBefore := func(a, b datacopy.Extent) bool {
		return cmp.Or(strings.Compare(a.Path, b.Path), cmp.Compare(a.End(), b.Offset+1)) < 0
	}
	for _, p := range b.parts {
		if p.name != "" && !endsBefore(p.last, batch[0]) && !endsBefore(batch[len(batch)-1], p.first) {
			names = append(names, p.name)
		}
	}
	return names
}
