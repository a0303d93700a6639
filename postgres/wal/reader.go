package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/pgctl/pgctl/model"
)

// ErrInvalid means that the bytes at a position are not the next record. In pg_wal, that is how the WAL ends. In an
// archive, which has only complete segments, it is damage.
var ErrInvalid = errors.New("invalid WAL")

// errOverwritten means that a crash has cut off a record, and that the WAL goes on at the start of the current page.
var errOverwritten = errors.New("the rest of the record was overwritten")

// longRecord exceeds the size of a record with the images of 33 pages, the most that it can refer to.
const longRecord = 512 << 10

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Reader reads consecutive records as recovery does, and verifies their checksums and their links to each other. Set
// the exported fields, call StartAt or StartInPage, and then Next. It holds one page and one record in memory.
type Reader struct {
	// Open returns the content of a segment from the given page on, and so chooses the timeline. After the page at which
	// reading starts, it is asked only for the start of each following segment, once.
	Open func(page model.LSN) (io.ReadCloser, error)
	// SegmentSize is wal_segment_size in bytes.
	SegmentSize int64
	// SkipLongData bounds the memory, since a record can have a gigabyte. One that is longer than any with only
	// page images is still verified, but is returned without its blocks and data.
	SkipLongData bool

	next      model.LSN // of the next byte to decode
	previous  model.LSN // start of the last record; 0 before the first
	searching bool      // next is a page that may begin in the middle of a record

	segment io.ReadCloser // positioned after page; nil if no page is loaded
	page    [PageSize]byte
	header  pageHeader // of page
	record  []byte
}

// StartAt makes Next continue at the start or the end of a record.
func (r *Reader) StartAt(lsn model.LSN) {
	r.next = lsn
	r.previous = 0
	r.searching = false
}

// StartInPage makes Next continue with the first record that begins in or after the page that holds lsn.
func (r *Reader) StartInPage(lsn model.LSN) {
	r.StartAt(pageOf(lsn))
	r.searching = true
}

// Close closes the segment that is open, if any. The reader can be started again.
func (r *Reader) Close() {
	if r.segment != nil {
		_ = r.segment.Close() // read-only
		r.segment = nil
	}
}

// Next returns the next record, which is valid until the following call. It returns ErrInvalid if there is none or a
// segment is too short, and otherwise the errors of Open and of reading. After an error, the reader must be started
// again.
func (r *Reader) Next() (Record, error) {
	for r.searching {
		if err := r.skipContinuation(); err != nil {
			return Record{}, err
		}
	}

	var record Record
	if err := r.read(&record); err != nil {
		return Record{}, err
	}
	return record, nil
}

// read decodes the record at r.next in place, since copying one takes as long.
func (r *Reader) read(record *Record) error {
	for {
		err := r.readRecord(record)
		if err == nil || !errors.Is(err, errOverwritten) {
			return err
		}
	}
}

// skipContinuation moves past what the page at r.next has of an earlier record. It ends the search unless that fills
// the page.
func (r *Reader) skipContinuation() error {
	page := r.next
	if err := r.load(page); err != nil {
		return err
	}
	if r.header.flags&pageContinues == 0 {
		r.searching = false
		return nil
	}

	end := roundUp(afterHeader(page, r.SegmentSize)+model.LSN(r.header.remaining), recordAlignment)
	switch {
	case end >= page+PageSize:
		r.next = page + PageSize
	case r.endsSwitch(end):
		r.next = roundUp(end, r.SegmentSize)
	default:
		r.next = end
		r.searching = false
	}
	return nil
}

// readContinuation collects in r.record what the segment at start has of an earlier record, and moves past it. After
// errOverwritten, reading can go on.
func (r *Reader) readContinuation(start model.LSN) error {
	r.StartAt(start)
	r.record = r.record[:0]
	if err := r.load(start); err != nil {
		return err
	}
	if r.header.overwrites() {
		return errOverwritten
	}
	if r.header.flags&pageContinues == 0 {
		return nil
	}

	r.next = afterHeader(start, r.SegmentSize)
	if _, err := r.assemble(r.header.remaining); err != nil {
		return err
	}
	r.next = roundUp(r.next, recordAlignment)
	if r.endsSwitch(r.next) {
		r.next = roundUp(r.next, r.SegmentSize)
	}
	return nil
}

// endsSwitch reports whether the segment begins with the rest of a switch record, up to end. That record is only a
// header, and padding follows it.
func (r *Reader) endsSwitch(end model.LSN) bool {
	offset := end % model.LSN(r.SegmentSize)
	return SegmentHeaderSize < offset && offset < SegmentHeaderSize+recordHeaderSize && r.lengthAt(end) == 0
}

// lengthAt returns xl_tot_len of a record that begins in the current page. Alignment keeps the field in that page.
func (r *Reader) lengthAt(start model.LSN) int {
	return int(binary.NativeEndian.Uint32(r.page[start%PageSize:]))
}

func (r *Reader) readRecord(record *Record) error {
	r.record = r.record[:0]
	if err := r.load(pageOf(r.next)); err != nil {
		return err
	}
	if r.next%PageSize == 0 {
		if err := r.skipHeader(0); err != nil {
			return err
		}
	}

	start := r.next
	if start%recordAlignment != 0 || r.lengthAt(start) < recordHeaderSize {
		return invalid("there is no record at %s", start)
	}
	data, bodySum, err := r.take(r.lengthAt(start))
	if err != nil {
		return err
	}

	record.Start = start
	record.End = roundUp(r.next, recordAlignment)
	record.bytes = data
	record.magic = r.header.magic
	if checksum(data, bodySum) != record.Checksum() {
		return invalid("the record at %s has a wrong checksum", start)
	}
	if r.previous != 0 && record.previous() != r.previous {
		return invalid("the record at %s does not follow that at %s", start, r.previous)
	}

	if record.Kind() == Switch {
		record.End = roundUp(record.End, r.SegmentSize)
	}
	r.previous = start
	r.next = record.End
	return nil
}

// take returns the record of the given length at r.next, and the CRC of its body. Most lie in one page, and need no
// copy.
func (r *Reader) take(length int) (data []byte, bodySum uint32, err error) {
	rest := r.page[r.next%PageSize:]
	if length > len(rest) {
		bodySum, err = r.assemble(length)
		return r.record, bodySum, err
	}

	r.next += model.LSN(length)
	return rest[:length], crc32.Checksum(rest[recordHeaderSize:length], castagnoli), nil
}

// assemble appends the record of the given length at r.next to the empty r.record, and returns the CRC of its body.
func (r *Reader) assemble(length int) (bodySum uint32, err error) {
	keep := length
	if r.SkipLongData && length > longRecord {
		keep = recordHeaderSize
	}

	for done := 0; ; {
		piece := r.page[r.next%PageSize:]
		piece = piece[:min(len(piece), length-done)]
		inHeader := min(len(piece), max(0, recordHeaderSize-done))
		bodySum = crc32.Update(bodySum, castagnoli, piece[inHeader:])
		r.record = append(r.record, piece[:min(len(piece), keep-len(r.record))]...)

		r.next += model.LSN(len(piece))
		done += len(piece)
		if done == length {
			return bodySum, nil
		}

		if err := r.load(r.next); err != nil {
			return 0, err
		}
		if err := r.skipHeader(length - done); err != nil {
			return 0, err
		}
	}
}

// skipHeader moves past the header of the current page, which must announce the bytes that a record is still missing.
func (r *Reader) skipHeader(missing int) error {
	inRecord := missing > 0
	if inRecord && r.header.overwrites() {
		return errOverwritten
	}

	continues := r.header.flags&pageContinues != 0
	if continues != inRecord || (inRecord && r.header.remaining != missing) {
		return invalid("the page at %s does not continue the one before it", r.next)
	}
	r.next = afterHeader(r.next, r.SegmentSize)
	return nil
}

// load makes the given page the current one.
func (r *Reader) load(page model.LSN) error {
	if r.segment != nil && page == r.header.address {
		return nil
	}

	isFirst := page%model.LSN(r.SegmentSize) == 0
	if r.segment == nil || isFirst || page != r.header.address+PageSize {
		r.Close()
		segment, err := r.Open(page)
		if err != nil {
			return err
		}
		r.segment = segment
	}

	err := r.readPage(page, isFirst)
	if err != nil {
		r.Close()
	}
	return err
}

func (r *Reader) readPage(page model.LSN, isFirst bool) error {
	_, err := io.ReadFull(r.segment, r.page[:])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return invalid("the page at %s is cut off", page)
	}
	if err != nil {
		return err
	}

	r.header = parsePageHeader(r.page[:])
	if r.header.address != page { // never written, or the old content of a recycled segment
		return invalid("the page at %s has another address", page)
	}
	if isFirst && (r.header.segmentSize != r.SegmentSize || r.header.pageSize != PageSize) {
		return invalid("the segment at %s has another size or page size", page)
	}
	return nil
}
