package control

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

	"github.com/pgctl/pgctl/node/model"
)

// EndOfLog finds where the log of a server ends that takes no sessions: it reads the files from the last checkpoint on,
// record by record, as a recovery does. Nothing may come to that log meanwhile. CodeUnavailable when the data needs more
// log than there is to be consistent.
func (i *Instance) EndOfLog(ctx context.Context) (model.Position, error) {
	control, err := i.ControlData(ctx)
	if err != nil {
		return model.Position{}, err
	}
	current := max(control.Timeline, control.MinRecovery.Timeline)
	newest := current
	for t := current + 1; exists(i.historyFile(t)); t++ { // as a recovery looks for the latest; a placeholder has no ancestors
		if h, err := i.History(t); err != nil {
			return model.Position{}, err
		} else if _, from := h.EndOf(current); from {
			newest = t
		}
	}
	history, err := i.History(newest)
	if err != nil {
		return model.Position{}, err
	}
	w := &walReader{dir: filepath.Join(i.PGData(), "pg_wal"), newest: newest, history: history}
	defer w.close()
	last, end, err := w.scan(ctx, control.Redo)
	if err != nil {
		return model.Position{}, err
	}
	now, err := i.ControlData(ctx)
	if err == nil && now.Redo != control.Redo { // and log that was read, or was about to be, may have been removed
		err = model.Errorf(model.CodeUnavailable, "%s has replayed more meanwhile", i.Name)
	}
	if control = now; err == nil && end < control.MinRecovery.LSN {
		err = model.Errorf(model.CodeUnavailable, "the log of %s ends at %s, and its data needs it up to %s", i.Name, end, control.MinRecovery.LSN)
	}
	if err != nil {
		return model.Position{}, err
	}
	return model.Position{Timeline: w.timelineAt(last), LSN: end}, nil
}

// What follows is PostgreSQL's access/xlog_internal.h and access/xlogrecord.h, the same in versions 15 to 18.
const (
	shortHeaderSize  = 24 // bytes of a page's header
	longHeaderSize   = 40 // of that of a segment's first page
	recordHeaderSize = 24 // of a record's header

	pageContinues  = 1 // it begins with the rest of a record
	pageIsFirst    = 2 // of its segment
	pageOverwrites = 8 // the record before was never finished

	rmXLOG, xlogSwitch = 0, 0x40 // the record after which the rest of a segment is empty
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

// walReader reads the log of a newest timeline and of those that it came from.
type walReader struct {
	dir     string
	newest  model.Timeline
	history model.TimelineHistory

	size    model.LSN      // of a segment; 0 before the first was opened
	file    *os.File       // the segment that is open; nil: none
	number  model.LSN      // of that segment
	reached model.Timeline // no older one comes after it
	buf     [walPageSize]byte
	bufLSN  model.LSN // of the page in read; 0: none
	record  []byte
}

func (w *walReader) close() {
	if w.file != nil {
		_ = w.file.Close() // only read
		w.file = nil
	}
}

// timelineAt is the one on which a record was written.
func (w *walReader) timelineAt(lsn model.LSN) model.Timeline {
	for _, s := range w.history {
		if lsn < s.End {
			return s.Timeline
		}
	}
	return w.newest
}

// scan returns where the last whole record begins, and where it ends.
func (w *walReader) scan(ctx context.Context, at model.LSN) (last, end model.LSN, err error) {
	for begin := at; ctx.Err() == nil; {
		start, next, err := w.next(begin, last)
		if err != nil {
			return 0, 0, err
		}
		if next == 0 && last == 0 {
			return 0, 0, fmt.Errorf("there is no log from %s on in %s", at, w.dir)
		}
		if next == 0 {
			return last, end, nil
		}
		last, end, begin = start, next, next
	}
	return 0, 0, ctx.Err()
}

// next reads the record at a position: where it begins behind a page's header, and where the one after it may. Zero
// when there is no whole one that follows the one at before.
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
		if page, info, err = w.page(from); page == nil || err != nil {
			return 0, 0, err
		}
		if info&pageOverwrites != 0 {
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
	if w.record[17] == rmXLOG && w.record[16]&0xF0 == xlogSwitch && end%w.size != 0 {
		end += w.size - end%w.size
	}
	return at, end, nil
}

// validRecord says whether the record that was read is one, and comes after that at before; 0: whichever.
func (w *walReader) validRecord(before model.LSN) bool {
	sum := crc32.Update(crc32.Checksum(w.record[recordHeaderSize:], crcTable), crcTable, w.record[:20])
	previous := model.LSN(binary.NativeEndian.Uint64(w.record[8:]))
	return sum == binary.NativeEndian.Uint32(w.record[20:]) && (before == 0 || previous == before)
}

// page reads the page that begins at a position, and its flags; nil when there is none, or one of another use of its file.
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

// open opens the segment that has a position, of the newest timeline that has it; none when none does.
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
		file, err := openRegularFile(filepath.Join(w.dir, name))
		if err == nil {
			w.file, w.reached = file, t
			return nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// segmentName is the name of the segment that has a position, without its timeline.
func (w *walReader) segmentName(at model.LSN) string {
	number, perID := at/w.size, (model.LSN(1)<<32)/w.size
	return fmt.Sprintf("%08X%08X", uint64(number/perID), uint64(number%perID))
}

// detectSegmentSize finds out how large segments are.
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
	return fmt.Errorf("there is no log in %s", w.dir)
}

func pageHeaderSize(info uint16) model.LSN {
	if info&pageIsFirst != 0 {
		return longHeaderSize
	}
	return shortHeaderSize
}

// maxAlign is a length with what is left free before the next record.
func maxAlign(n int) model.LSN { return model.LSN((n + 7) &^ 7) }
