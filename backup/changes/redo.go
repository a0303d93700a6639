package changes

import (
	"maps"
	"slices"

	"github.com/pgctl/pgctl/postgres/wal"
)

// The flags of xl_heap_delete and xl_heap_update, from PostgreSQL's access/heapam_xlog.h.
const (
	flagsOffset = 7

	isPartitionMove = 0x10 // the delete belongs to an UPDATE that moves the row to another partition
	prefixFromOld   = 0x20
	suffixFromOld   = 0x40
)

// catalogRecord is a WAL record that changes a followed catalog.
type catalogRecord struct {
	xid       uint32
	kind      wal.Kind
	initsPage bool
	data      []byte
	blocks    []catalogBlock
}

type catalogBlock struct {
	file        fileID
	number      uint32
	image, data []byte
}

// extract returns what r, whose parts are given, does to the followed catalogs, or nil.
func (c *catalogs) extract(r wal.Record, blocks []wal.Block, data []byte) (*catalogRecord, error) {
	var kept []catalogBlock
	for i := range blocks {
		b := &blocks[i]
		if b.Fork != 0 || !c.follows(b.FileNode) {
			continue
		}

		image, err := b.Page()
		if err != nil {
			return nil, err
		}
		if c.Catalogs[b.FileNode] == pgClass { // at once, because the records of the new file follow
			c.noteRewrites(image)
			c.noteRewrites(b.Data)
		}
		kept = append(kept, catalogBlock{fileOf(b.Relation), b.Number, image, b.Data})
	}

	if kept == nil {
		return nil, nil
	}
	return &catalogRecord{xid: r.XID(), kind: r.Kind(), initsPage: r.InitsPage(), data: data, blocks: kept}, nil
}

// redo applies a record to the catalogs, and notes the rows that its transaction adds and removes.
func (s *state) redo(r *catalogRecord) {
	for _, b := range r.blocks {
		if b.image != nil {
			s.Names.putPage(b.file, b.number, b.image)
		}
	}

	first := r.blocks[0]
	last := r.blocks[len(r.blocks)-1] // an update names the old page last
	switch {
	case r.kind == wal.HeapInsert && len(r.data) >= 2:
		s.add(r, first, u16(r.data, 0), 0, nil)
	case r.kind == wal.HeapDelete && len(r.data) >= 6:
		s.remove(r.xid, place{first.file, first.number, u16(r.data, 4)})
	case (r.kind == wal.HeapUpdate || r.kind == wal.HeapHotUpdate) && len(r.data) >= 14:
		old := s.remove(r.xid, place{last.file, last.number, u16(r.data, 4)})
		s.add(r, first, u16(r.data, 12), r.data[flagsOffset], old)
	}
}

func (s *state) remove(xid uint32, at place) row {
	t, ok := s.Names.get(at)
	if ok {
		t.Xmax = xid
		s.Names.put(at, t)
		s.open(xid).Removed[at] = t.Row
	}
	return t.Row
}

func (s *state) add(r *catalogRecord, b catalogBlock, offset int, flags byte, old row) {
	at := place{b.file, b.number, offset}
	if b.image == nil {
		if r.initsPage {
			clear(s.Names.page(b.file, b.number))
		}
		delete(s.Names.page(b.file, b.number), offset)
		s.Names.put(at, tuple{Xmin: r.xid, Row: newRow(b.data, flags, old)})
	}

	if t, ok := s.Names.get(at); ok {
		s.open(r.xid).Added[at] = t.Row
	}
}

// newRow returns the row in the block data of an insert or update, or nil if that is malformed. An update omits what
// the row has in common with the old one at either end.
func newRow(data []byte, flags byte, old row) row {
	const headerSize = 5 // xl_heap_header, which ends with t_hoff
	var shared [2]int
	for i, flag := range []byte{prefixFromOld, suffixFromOld} {
		if flags&flag != 0 && len(data) >= 2 {
			shared[i] = u16(data, 0)
			data = data[2:]
		}
	}

	if len(data) < headerSize || shared[0] > len(old) || shared[1] > len(old) {
		return nil
	}
	start := headerSize + int(data[headerSize-1]) - tupleHeaderSize
	if start < headerSize || start > len(data) {
		return nil
	}
	return slices.Concat(old[:shared[0]], data[start:], old[len(old)-shared[1]:])
}

func (c *catalogs) copyDatabase(from, to uint32) {
	for node := range c.Catalogs {
		for block, p := range c.Files[fileID{from, node}] {
			maps.Copy(c.page(fileID{to, node}, block), p)
		}
	}
}
