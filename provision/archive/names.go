package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"

	"github.com/pgctl/pgctl/node/model"
)

var (
	timelineDirPattern = regexp.MustCompile(`^[0-9A-F]{8}$`)
	walFilePattern     = regexp.MustCompile(`^([0-9A-F]{8})(?:\.history|([0-9A-F]{8})([0-9A-F]{8})(\.partial|\.[0-9A-F]{8}\.backup)?)$`)
)

// walFile is a part of the log, as PostgreSQL names it.
type walFile struct {
	name      string
	timeline  model.Timeline
	history   bool   // of a timeline
	segment   bool   // a complete segment
	high, low uint64 // the two halves of a segment's number
}

func parseName(name string) (walFile, error) {
	m := walFilePattern.FindStringSubmatch(name)
	if m == nil {
		return walFile{}, model.Errorf(model.CodeInvalid, "%q is no file of a write-ahead log", name)
	}
	f := walFile{name: name, timeline: model.Timeline(parseHex(m[1])), history: m[2] == "", segment: m[2] != "" && m[4] == ""}
	f.high, f.low = parseHex(m[2]), parseHex(m[3])
	return f, nil
}

// parseHex reads what a pattern has matched as at most eight digits; "" is 0.
func parseHex(digits string) uint64 {
	n, err := strconv.ParseUint(digits, 16, 32)
	if err != nil {
		return 0
	}
	return n
}

// key is its name in a Store: a folder for each timeline keeps lists short.
func (f walFile) key() string { return f.name[:8] + "/" + f.name }

// start is where a segment of so many bytes begins.
func (f walFile) start(size int64) model.LSN { return model.LSN(f.high<<32 + f.low*uint64(size)) }

// inHistory says whether it is a segment of a history: complete before the next timeline began.
func (f walFile) inHistory(h model.TimelineHistory, size int64) bool {
	end, known := h.EndOf(f.timeline)
	return known && f.segment && size > 0 && f.start(size)+model.LSN(size)-1 < end
}

// verify holds a segment that was read to its end against its name. A server uses files again for later log, and writes
// them from the first page on: as long as that is right, so was everything behind it.
func (f walFile) verify(r io.ReaderAt) error {
	if f.history {
		return nil
	}
	address, size, err := readHeader(io.NewSectionReader(r, 0, headerSize))
	if err != nil || address != f.start(size) {
		return errors.Join(err, model.Errorf(model.CodeConflict, "%s does not hold that segment any more", f.name))
	}
	if n, err := r.ReadAt(make([]byte, 1), size-1); n != 1 {
		return fmt.Errorf("%s is not complete: %w", f.name, err)
	}
	return nil
}

const headerSize = 40 // XLogLongPageHeaderData, the same in all versions

// readHeader reads from a segment's first page where it begins, and how long segments are.
func readHeader(r io.Reader) (address model.LSN, size int64, err error) {
	var page [headerSize]byte
	if _, err := io.ReadFull(r, page[:]); err != nil {
		return 0, 0, err
	}
	address = model.LSN(binary.NativeEndian.Uint64(page[8:]))
	size = int64(binary.NativeEndian.Uint32(page[32:]))
	if size < 1<<20 || size > 1<<30 || size&(size-1) != 0 {
		return 0, 0, model.Errorf(model.CodeInvalid, "no segment of a write-ahead log begins like this")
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
