package repository

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/pgctl/pgctl/backup/datacopy"
)

const (
	// leastMapped is the number of blocks from which an extent has a blockMap.
	leastMapped = 128
	// maxMapped bounds the memory that a forged part can claim. A batch has at most a quarter of that.
	maxMapped = 4 << 30 / datacopy.BlockSize

	entriesPerPiece = datacopy.BlockSize / blockEntrySize
	changeSize      = 4 + blockEntrySize
	mapCopies       = 2
)

// blockMap stands for the indexedExtent.Blocks of a large extent, so that a backup writes only the entries that have
// changed. The entries as an earlier backup had them are cut into pieces, which are stored in packs like blocks of
// data. So they are shared, read back, repaired and expired in the same way. No instance can replace a piece, so each
// is stored twice.
type blockMap struct {
	// Copies each have an entry for every piece. All pieces but the last hold 585 entries.
	Copies [mapCopies][]byte `json:"copies"`
	// Packs translates the pack in an entry of a piece to its position in indexPart.Packs, or to -1 if Changes has
	// replaced all such entries.
	Packs []int `json:"packs"`
	// Changes has the entries that differ from the pieces or follow them, each after the number of its block in the
	// extent, which has 32 bits in big-endian order.
	Changes []byte `json:"changes,omitempty"`
	// Spent is the number of changes that all backups together have written for these pieces.
	Spent int `json:"spent,omitempty"`

	flawed bool // a piece had to be taken from a patch or the second copy, or is lost
}

func (m *blockMap) changes() iter.Seq2[int, block] {
	return func(yield func(int, block) bool) {
		for change := range slices.Chunk(m.Changes, changeSize) {
			if !yield(int(binary.BigEndian.Uint32(change)), parseEntry(change[4:])) {
				return
			}
		}
	}
}

func (m *blockMap) addChange(i int, b block) {
	m.Changes = b.appendTo(binary.BigEndian.AppendUint32(m.Changes, uint32(i)))
	m.Spent++
}

// valid reports whether m fits an extent and a part with the given numbers of blocks and packs.
func (m *blockMap) valid(blocks, packs int) bool {
	size := len(m.Copies[0])
	if size == 0 || size%blockEntrySize != 0 || len(m.Changes)%changeSize != 0 {
		return false
	}
	for _, pieces := range m.Copies {
		if len(pieces) != size || !refersToPacks(pieces, packs) {
			return false
		}
	}
	for i, b := range m.changes() {
		if i >= blocks || int(b.pack) >= packs {
			return false
		}
	}
	return !slices.ContainsFunc(m.Packs, func(position int) bool { return position >= packs })
}

// entries returns the indexedExtent.Blocks for a number of blocks. A block whose piece is lost gets an empty frame in
// the pack of that piece. It is then lost like any other: the backup is bad, and the rest can be salvaged.
func (m *blockMap) entries(blocks int, pieces map[datacopy.Hash][]byte) []byte {
	all := make([]block, blocks)
	for n, piece := range entriesOf(m.Copies[0]) {
		rest := all[min(n*entriesPerPiece, blocks):]
		rest = rest[:min(entriesPerPiece, len(rest))]
		for i := range rest {
			rest[i].pack = piece.pack
		}

		for i, b := range entriesOf(pieces[piece.hash]) {
			if i < len(rest) && int(b.pack) < len(m.Packs) && m.Packs[b.pack] >= 0 {
				b.pack = uint32(m.Packs[b.pack])
				rest[i] = b
			}
		}
	}

	for i, b := range m.changes() {
		all[i] = b
	}
	return appendEntries(nil, all)
}

// expand sets the Blocks of those extents of a part that have a blockMap. Damage is no error; see blockMap.entries.
func (r *Repository) expand(part indexPart) error {
	pieces := map[datacopy.Hash][]byte{}
	flawed := false
	for n := range mapCopies {
		for p, places := range part.missingPieces(n, pieces) {
			fault, err := r.readPlaces(p, places, func(at place, data []byte) error {
				pieces[at.hash] = slices.Clone(data)
				return nil
			})
			if err != nil {
				return err
			}
			flawed = flawed || fault.reason != ""
		}
	}

	for i := range part.Extents {
		if e := &part.Extents[i]; e.Map != nil {
			e.Blocks = e.Map.entries(blocksIn(e.Size), pieces)
			e.Map.flawed = flawed
		}
	}
	return nil
}

// missingPieces returns where copy n has the pieces that are not among found.
func (p indexPart) missingPieces(n int, found map[datacopy.Hash][]byte) map[pack][]place {
	missing := map[pack][]place{}
	for piece := range p.pieces(n) {
		if found[piece.hash] == nil {
			missing[p.Packs[piece.pack]] = append(missing[p.Packs[piece.pack]], piece)
		}
	}
	return missing
}

// pieces yields the places of copy n of all maps. They have no path.
func (p indexPart) pieces(n int) iter.Seq[place] {
	return func(yield func(place) bool) {
		for _, e := range p.Extents {
			if e.Map == nil {
				continue
			}
			for _, piece := range entriesOf(e.Map.Copies[n]) {
				if !yield(place{block: piece, in: p.Packs[piece.pack].packID}) {
					return
				}
			}
		}
	}
}
