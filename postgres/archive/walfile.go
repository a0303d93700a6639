package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"

	"github.com/pgctl/pgctl/model"
)

var (
	timelineDirPattern = regexp.MustCompile(`^[0-9A-F]{8}$`)
	walFilePattern     = regexp.MustCompile(
		`^([0-9A-F]{8})(?:\.history|([0-9A-F]{8})([0-9A-F]{8})(\.partial|\.[0-9A-F]{8}\.backup)?)$`)
)

// walFile is the parsed name of a file in pg_wal.
type walFile struct {
	name      string
	timeline  model.Timeline
	history   bool   // a timeline history file
	segment   bool   // a complete segment, not .partial or .backup
	high, low uint64 // the two halves of a segment's number
}

func parseName(name string) (walFile, error) {
	m := walFilePattern.FindStringSubmatch(name)
	if m == nil {
		return walFile{}, model.Errorf(model.CodeInvalid, "%q is not a WAL file name", name)
	}

	return walFile{
		name:     name,
		timeline: model.Timeline(parseHex(m[1])),
		history:  m[2] == "",
		segment:  m[2] != "" && m[4] == "",
		high:     parseHex(m[2]),
		low:      parseHex(m[3]),
	}, nil
}

// parseHex parses up to eight already validated hexadecimal digits. It returns 0 for the empty string.
func parseHex(digits string) uint64 {
	n, _ := strconv.ParseUint(digits, 16, 32) // the patterns match eight digits or none
	return n
}

// key returns the file's name in a Store. One directory per timeline keeps listings short.
func (f walFile) key() string { return f.name[:8] + "/" + f.name }

// start returns the first LSN of the segment, given the segment size in bytes.
func (f walFile) start(size int64) model.LSN { return model.LSN(f.high<<32 + f.low*uint64(size)) }

// inHistory reports whether f is a segment of h that was completed before the next timeline switch.
func (f walFile) inHistory(h model.TimelineHistory, size int64) bool {
	end, known := h.EndOf(f.timeline)
	return known && f.segment && size > 0 && f.start(size)+model.LSN(size)-1 < end
}

// verify checks that r still holds the segment that f names. Call it after reading the whole file: PostgreSQL
// overwrites a recycled segment from its first page on, so an intact first page proves that the rest was
// intact.
func (f walFile) verify(r io.ReaderAt) error {
	if f.history {
		return nil
	}

	address, size, err := readHeader(io.NewSectionReader(r, 0, headerSize))
	if err != nil || address != f.start(size) {
		return errors.Join(err,
			model.Errorf(model.CodeConflict, "WAL segment %s is invalid or has been recycled", f.name))
	}
	if n, err := r.ReadAt(make([]byte, 1), size-1); n != 1 {
		return fmt.Errorf("WAL segment %s is truncated: %w", f.name, err)
	}
	return nil
}

const headerSize = 40 // XLogLongPageHeaderData, the same in all versions

// readHeader returns the start LSN and the segment size from the first page of a segment.
func readHeader(r io.Reader) (address model.LSN, size int64, err error) {
	var page [headerSize]byte
	if _, err := io.ReadFull(r, page[:]); err != nil {
		return 0, 0, err
	}

	address = model.LSN(binary.NativeEndian.Uint64(page[8:]))
	size = int64(binary.NativeEndian.Uint32(page[32:]))
	if size < 1<<20 || size > 1<<30 || size&(size-1) != 0 {
		return 0, 0, model.Errorf(model.CodeInvalid, "invalid WAL segment header")
	}
	return address, size, nil
}

func segmentSize(s Store, file walFile) (int64, error) {
	f, err := s.Get(file.key())
	if err != nil {
		return 0, err
	}
	_, size, err := readHeader(f)
	return size, errors.Join(err, f.Close())
}
