package wal_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/pgctl/pgctl/model"
)

// Record is a WAL record whose checksum is right. It is valid only until the next one is read.
type Record struct {
	Start, End model.LSN // End is where recovery forks if it stops after the record

	bytes  []byte
	pieces []piece // where they lie, between the headers of pages
}

type piece struct {
	at     model.LSN
	length int
}

// missing returns how many bytes a record that is being assembled still lacks.
func (r Record) missing() int { return int(binary.NativeEndian.Uint32(r.bytes)) - len(r.bytes) }

const crcOffset = 20 // of xl_crc in XLogRecord

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC of a record, which covers its body and then its header.
func checksum(record []byte) uint32 {
	return crc32.Update(crc32.Checksum(record[recordHeaderSize:], castagnoli), castagnoli, record[:crcOffset])
}

// decoder assembles the records of consecutive segments, and verifies their checksums and their links to each other.
// The format is the same in PostgreSQL 15 to 19.
type decoder struct {
	record   Record    // the one that is being assembled, if it has any bytes
	previous model.LSN // start of the last complete record; 0 before the first
	page     []byte
}

// decode yields the records that end in a segment, which must begin at address. It reports whether yield wants more.
// In the first segment, it skips the rest of a record that began earlier.
func (d *decoder) decode(segment io.Reader, address, size model.LSN, yield func(Record) bool) (bool, error) {
	var header [longHeaderSize]byte
	if _, err := io.ReadFull(segment, header[:]); err != nil {
		return false, err
	}
	pageSize := model.LSN(binary.NativeEndian.Uint32(header[36:]))
	if model.LSN(binary.NativeEndian.Uint32(header[32:])) != size || pageSize < 1<<10 || size%pageSize != 0 {
		return false, fmt.Errorf("invalid segment header at %s", address)
	}

	d.page = append(append(d.page[:0], header[:]...), make([]byte, pageSize-longHeaderSize)...)
	for at, read := address, longHeaderSize; at < address+size; at, read = at+pageSize, 0 {
		if _, err := io.ReadFull(segment, d.page[read:]); err != nil {
			return false, err
		}
		offset, err := d.beginPage(at, max(read, shortHeaderSize))
		if err != nil {
			return false, err
		}
		if at == address && d.endsSwitch(offset) {
			return true, nil
		}

		for offset < len(d.page) {
			var complete bool
			offset, complete, err = d.take(at, offset)
			if err != nil {
				return false, err
			}

			if !complete {
				continue
			}

			r := d.record
			d.previous = r.Start
			d.record.bytes = r.bytes[:0]
			d.record.pieces = r.pieces[:0]
			if isRecord(r.bytes, rmgrXLOG, infoSwitch) { // the rest of the segment is padding
				r.End = address + size
				return yield(r), nil
			}
			if !yield(r) {
				return false, nil
			}
		}
	}
	return true, nil
}

// beginPage checks the header, of the given size, of the page at address. It returns where there is something to take.
func (d *decoder) beginPage(address model.LSN, header int) (offset int, err error) {
	flags := binary.NativeEndian.Uint16(d.page[2:])
	rest := int(binary.NativeEndian.Uint32(d.page[16:]))
	if flags&overwriteFlag(d.page) != 0 {
		d.record.bytes = d.record.bytes[:0]
		d.record.pieces = d.record.pieces[:0]
	}

	continues := flags&pageContinues != 0
	begun := len(d.record.bytes) > 0
	switch {
	case model.LSN(binary.NativeEndian.Uint64(d.page[8:])) != address:
		return 0, fmt.Errorf("the page at %s has another address", address)
	case continues && !begun && d.previous == 0:
		return align(header + rest), nil
	case continues != begun, begun && rest != d.record.missing():
		return 0, fmt.Errorf("the page at %s does not continue the one before it", address)
	}
	return header, nil
}

// endsSwitch reports whether what beginPage has skipped, up to offset in a first page, was part of a switch record.
func (d *decoder) endsSwitch(offset int) bool {
	return longHeaderSize < offset && offset < longHeaderSize+recordHeaderSize && binary.NativeEndian.Uint32(d.page[offset:]) == 0
}

// take adds the bytes at offset, in the page at address, to the current record. It returns the offset after them.
func (d *decoder) take(address model.LSN, offset int) (next int, complete bool, err error) {
	r := &d.record
	data := d.page[offset:]
	var want int
	if len(r.bytes) > 0 {
		want = r.missing()
	} else {
		r.Start = address + model.LSN(offset)
		want = int(binary.NativeEndian.Uint32(data))
		if want < recordHeaderSize {
			return 0, false, fmt.Errorf("there is no record at %s", r.Start)
		}
	}

	n := min(want, len(data))
	r.bytes = append(r.bytes, data[:n]...)
	r.pieces = append(r.pieces, piece{address + model.LSN(offset), n})
	next = align(offset + n)
	r.End = address + model.LSN(next)

	switch {

	case n < want:
		return next, false, nil
	case checksum(r.bytes) != binary.NativeEndian.Uint32(r.bytes[crcOffset:]):
		return 0, false, fmt.Errorf("the record at %s has a wrong checksum", r.Start)
	case d.previous != 0 && model.LSN(binary.NativeEndian.Uint64(r.bytes[8:])) != d.previous:
		return 0, false, fmt.Errorf("the record at %s does not follow that at %s", r.Start, d.previous)
	}
	return next, true, nil
}

func align(n int) int { return (n + 7) &^ 7 }
