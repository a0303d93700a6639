package changes

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

// Kinds of records and their flags, from PostgreSQL's access/rmgrlist.h, access/heapam_xlog.h and
// commands/dbcommands_xlog.h.
const (
	rmgrXLOG        = 0
	rmgrTransaction = 1
	rmgrDatabase    = 4
	rmgrHeap2       = 9
	rmgrHeap        = 10

	kindMask = 0x70
	initPage = 0x80

	heapInsert = 0x00
	heapDelete = 0x10
	heapUpdate = 0x20
	heapHOT    = 0x40

	prefixFromOld = 0x20
	suffixFromOld = 0x40

	databaseByCopy = 0x00
)

// catalogRecord is a WAL record that changes a followed catalog. pg_waldump prints no tuples, so it cannot supply them.
type catalogRecord struct {
	lsn        model.LSN
	xid        uint32
	rmgr, info byte
	data       []byte
	blocks     []catalogBlock
}

type catalogBlock struct {
	file        fileID
	number      uint32
	image, data []byte
}

// extract returns a copy of r, whose parts are given, if it concerns a followed catalog.
func (c *catalogs) extract(r archive.Record, blocks []archive.Block, data []byte) (*catalogRecord, error) {
	rmgr, info := r.Kind()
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
		kept = append(kept, catalogBlock{fileID{b.Database, b.FileNode}, b.Number, image, bytes.Clone(b.Data)})
	}

	if kept == nil && (rmgr != rmgrDatabase || info != databaseByCopy) {
		return nil, nil
	}
	return &catalogRecord{lsn: r.Start, xid: r.XID(), rmgr: rmgr, info: info, data: bytes.Clone(data), blocks: kept}, nil
}

// redo applies a record to the catalogs, and notes the rows that its transaction adds and removes.
func (s *state) redo(r *catalogRecord) {
	if r.rmgr == rmgrDatabase && len(r.data) >= 16 { // xl_dbase_create_file_copy_rec
		s.Names.copyDatabase(u32(r.data, 8), u32(r.data, 0))
	}
	for _, b := range r.blocks {
		if b.image != nil {
			s.Names.putPage(b.file, b.number, b.image)
		}
	}

	if r.rmgr != rmgrHeap {
		return
	}
	first := r.blocks[0]
	last := r.blocks[len(r.blocks)-1] // an update names the old page last
	switch kind := r.info & kindMask; {
	case kind == heapInsert && len(r.data) >= 2:
		s.add(r, first, u16(r.data, 0), 0, nil)
	case kind == heapDelete && len(r.data) >= 6:
		s.remove(r.xid, place{first.file, first.number, u16(r.data, 4)})
	case (kind == heapUpdate || kind == heapHOT) && len(r.data) >= 14:
		old := s.remove(r.xid, place{last.file, last.number, u16(r.data, 4)})
		s.add(r, first, u16(r.data, 12), r.data[7], old)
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
		if r.info&initPage != 0 {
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
