package datacopy

import (
	"encoding/binary"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// The layout of a page and of a row in a heap; see "Database Page Layout" in the manual.
const (
	lsnSize       = 8
	lowerOffset   = 12
	specialOffset = 16

	itemSize   = 4
	itemState  = 3 << 15 // lp_flags, between lp_off and lp_len
	itemNormal = 1 << 15

	rowXIDsSize    = 8 // xmin and xmax
	infomaskOffset = 20
	rowDataOffset  = 22     // from t_hoff on
	frozenRow      = 0x0300 // HEAP_XMIN_FROZEN
)

// firstLoggedLSN is the least position of a WAL record. A page with a lower LSN was written without one, as in the
// middle of the build of a GiST index, so its LSN says nothing about its age.
const firstLoggedLSN = 1 << 20

// pageLSNs returns the LSN in each piece of data that has the given size.
func pageLSNs(data []byte, size int) (all []model.LSN) {
	for ; len(data) >= size; data = data[size:] {
		all = append(all, model.LSN(binary.NativeEndian.Uint32(data))<<32|model.LSN(binary.NativeEndian.Uint32(data[4:])))
	}
	return all
}

// pageVersion is the state of a page in an instance. That of a page beyond the end of its file equals that of zeros.
type pageVersion struct {
	lsn model.LSN
	// content covers only what all instances must agree on: no hint bits, command IDs or free space. It is zero for a
	// page without data.
	content Hash
}

// versionOf returns the version of a page, or false if that is malformed. page may be cut off.
func versionOf(page []byte) (v pageVersion, ok bool) {
	number := func(at int) int { return int(binary.NativeEndian.Uint16(page[at:])) }
	if len(page) < pgdata.PageSize || number(upperOffset) == 0 {
		return v, true
	}

	lower := number(lowerOffset)
	upper := number(upperOffset)
	special := number(specialOffset)
	if lower < pgdata.PageHeaderSize || lower > upper || upper > special || special > pgdata.PageSize {
		return v, false
	}

	var content []byte
	if special == pgdata.PageSize {
		content, ok = heapContent(page, lower)
		if !ok {
			return v, false
		}
	} else {
		content = append(content, page[lowerOffset:specialOffset]...)
		for at := pgdata.PageHeaderSize; at+itemSize <= lower; at += itemSize { // a scan marks items as dead without WAL
			content = binary.NativeEndian.AppendUint32(content, binary.NativeEndian.Uint32(page[at:])&^itemState)
		}
		content = append(content, page[upper:special]...)
	}

	v.lsn = pageLSNs(page, pgdata.PageSize)[0]
	if len(content) > 0 {
		v.content = Sum(content)
	}
	return v, true
}

// heapContent returns the items that are in use and their rows, or false if one lies outside the page.
func heapContent(page []byte, lower int) (content []byte, ok bool) {
	for at := pgdata.PageHeaderSize; at+itemSize <= lower; at += itemSize {
		item := binary.NativeEndian.Uint32(page[at:])
		if item&itemState == 0 {
			continue
		}
		content = binary.NativeEndian.AppendUint32(content, uint32(at)|item&itemState)
		if item&itemState != itemNormal {
			continue
		}

		start := int(item & (1<<15 - 1))
		size := int(item >> 17)
		if size <= rowDataOffset || start+size > pgdata.PageSize {
			return nil, false
		}
		row := page[start : start+size]
		content = append(content, row[:rowXIDsSize]...)
		content = append(content, row[rowDataOffset:]...)
		if binary.NativeEndian.Uint16(row[infomaskOffset:])&frozenRow == frozenRow {
			content = append(content, 1)
		}
	}
	return content, true
}
