package wal_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/pgctl/pgctl/model"
)

const walPageSize = 8192

var segmentPattern = regexp.MustCompile(`^([0-9A-F]{8})([0-9A-F]{8})([0-9A-F]{8})(\.partial)?$`)

// From PostgreSQL's access/xlog_internal.h and access/xlogrecord.h; identical in versions 15 to 19.
const (
	shortHeaderSize  = 24 // SizeOfXLogShortPHD
	longHeaderSize   = 40 // SizeOfXLogLongPHD, on the first page of a segment
	recordHeaderSize = 24 // SizeOfXLogRecord

	pageContinues  = 1 // XLP_FIRST_IS_CONTRECORD
	pageIsFirst    = 2 // XLP_LONG_HEADER
	pageOverwrites = 8 // XLP_FIRST_IS_OVERWRITE_CONTRECORD: the previous record was never completed

	rmXLOG     = 0    // RM_XLOG_ID
	xlogSwitch = 0x40 // XLOG_SWITCH: the rest of the segment is unused
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

// walReader reads the WAL of a timeline and its ancestors.
type walReader struct {
	dir     string
	newest  model.Timeline
	history model.TimelineHistory

	size    model.LSN      // segment size; 0 until detected
	file    *os.File       // open segment, or nil
	number  model.LSN      // its segment number
	reached model.Timeline // highest timeline opened; the reader never returns to a lower one
	buf     [walPageSize]byte
	bufLSN  model.LSN // start of the page in buf; 0 if none
	record  []byte
}

func (w *walReader) close() {
	if w.file != nil {
		_ = w.file.Close() // read-only
		w.file = nil
	}
}

// timelineAt returns the timeline of the record at lsn.
func (w *walReader) timelineAt(lsn model.LSN) model.Timeline {
	for _, s := range w.history {
		if lsn < s.End {
			return s.Timeline
		}
	}
	return w.newest
}

// scan reads from the given position and returns the start and end of the last valid record.
func (w *walReader) scan(ctx context.Context, at model.LSN) (last, end model.LSN, err error) {
	for begin := at; ctx.Err() == nil; {
		start, next, err := w.next(begin, last)
		if err != nil {
			return 0, 0, err
		}
		if next == 0 && last == 0 {
			return 0, 0, fmt.Errorf("no valid WAL record at %s in %s", at, w.dir)
		}
		if next == 0 {
			return last, end, nil
		}

		last = start
		end = next
		begin = next
	}
	return 0, 0, ctx.Err()
}

// next reads the record at the given position and returns its start, after any page header, and its aligned
// end. It returns zeros unless the record is valid and links back to before.
func (w *walReader) next(at, before model.LSN) (start, end model.LSN, err error) {
	page, info, err := w.page(at - at%walPageSize)
	if page == nil || err != nil {
		return 0, 0, err
	}
	if at%walPageSize == 0 {
		if info&pageContinues != 0 {
			return 0, 0, nil
		}
		at += pageHeaderSize(info)
	}

	rest := page[at%walPageSize:]
	total := int(binary.NativeEndian.Uint32(rest))
	if total < recordHeaderSize {
		return 0, 0, nil
	}
	w.record = append(w.record[:0], rest[:min(len(rest), total)]...)
	end = at + maxAlign(total)

	for from := at - at%walPageSize; len(w.record) < total; {
		from += walPageSize
		page, info, err = w.page(from)
		if page == nil || err != nil {
			return 0, 0, err
		}
		if info&overwriteFlag(page) != 0 {
			return w.next(from, before)
		}

		left := total - len(w.record)
		if info&pageContinues == 0 || int(binary.NativeEndian.Uint32(page[16:])) != left {
			return 0, 0, nil
		}
		rest = page[pageHeaderSize(info):]
		w.record = append(w.record, rest[:min(len(rest), left)]...)
		end = from + pageHeaderSize(info) + maxAlign(left)
	}

	if !w.validRecord(before) {
		return 0, 0, nil
	}
	if w.isXLOG(xlogSwitch) && end%w.size != 0 {
		end += w.size - end%w.size
	}
	return at, end, nil
}

// isXLOG reports whether w.record belongs to resource manager XLOG (xl_rmid) and is of the given kind (xl_info).
func (w *walReader) isXLOG(kind byte) bool {
	return w.record[17] == rmXLOG && w.record[16]&0xF0 == kind
}

// validRecord reports whether w.record has a correct CRC and, unless before is 0, links back to before.
func (w *walReader) validRecord(before model.LSN) bool {
	sum := crc32.Update(crc32.Checksum(w.record[recordHeaderSize:], crcTable), crcTable, w.record[:20])
	previous := model.LSN(binary.NativeEndian.Uint64(w.record[8:]))
	return sum == binary.NativeEndian.Uint32(w.record[20:]) && (before == 0 || previous == before)
}

// page returns the page starting at the given position and its xlp_info flags. The page is nil if it is
// missing or is old content of a recycled segment.
func (w *walReader) page(at model.LSN) ([]byte, uint16, error) {
	if w.file == nil || at/w.size != w.number {
		if err := w.open(at); err != nil || w.file == nil {
			return nil, 0, err
		}
	}

	if w.bufLSN != at || at == 0 {
		w.bufLSN = 0
		if _, err := w.file.ReadAt(w.buf[:], int64(at%w.size)); err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return nil, 0, err
		}
		w.bufLSN = at
	}

	if model.LSN(binary.NativeEndian.Uint64(w.buf[8:])) != at {
		return nil, 0, nil
	}
	return w.buf[:], binary.NativeEndian.Uint16(w.buf[2:]), nil
}

// open opens the segment containing the given position, on the newest timeline that has it. w.file is nil if
// none does.
func (w *walReader) open(at model.LSN) error {
	w.close()
	w.bufLSN = 0

	timelines := []model.Timeline{w.newest}
	for n := len(w.history) - 1; n >= 0; n-- {
		timelines = append(timelines, w.history[n].Timeline)
	}

	if w.size == 0 {
		if err := w.detectSegmentSize(); err != nil {
			return err
		}
	}
	w.number = at / w.size
	for _, t := range timelines {
		if t < w.reached {
			break
		}

		name := fmt.Sprintf("%08X", uint32(t)) + w.segmentName(at)
		file, err := os.Open(filepath.Join(w.dir, name))
		if err == nil {
			w.file = file
			w.reached = t
			return nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// segmentName returns the file name of the segment containing the given position, without the timeline
// prefix.
func (w *walReader) segmentName(at model.LSN) string {
	number := at / w.size
	perID := (model.LSN(1) << 32) / w.size
	return fmt.Sprintf("%08X%08X", uint64(number/perID), uint64(number%perID))
}

// detectSegmentSize sets w.size from an existing segment.
func (w *walReader) detectSegmentSize() error {
	entries, err := os.ReadDir(w.dir)
	if err != nil {
		return err
	}

	for _, e := range entries {
		if m := segmentPattern.FindStringSubmatch(e.Name()); m == nil || m[4] != "" {
			continue
		}
		if info, err := e.Info(); err == nil && info.Size() >= 1<<20 && info.Size()&(info.Size()-1) == 0 {
			w.size = model.LSN(info.Size())
			return nil
		}
	}
	return fmt.Errorf("no WAL segments in %s", w.dir)
}

func pageHeaderSize(info uint16) model.LSN {
	if info&pageIsFirst != 0 {
		return longHeaderSize
	}
	return shortHeaderSize
}

// maxAlign rounds n up to a multiple of 8, like PostgreSQL's MAXALIGN.
func maxAlign(n int) model.LSN { return model.LSN((n + 7) &^ 7) }
