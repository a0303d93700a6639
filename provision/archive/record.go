package archive

import (
	"encoding/binary"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Kinds of records, from PostgreSQL's access/rmgrlist.h, access/xact.h and catalog/pg_control.h.
const (
	infoShutdownCheckpoint, infoOnlineCheckpoint = 0x00, 0x10

	rmgrTransaction                    = 1
	infoCommit, infoPrepare, infoAbort = 0x00, 0x10, 0x20
	infoAbortPrepared                  = 0x40 // follows COMMIT PREPARED; no later kind ends a transaction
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

// is is for the resource managers that keep a flag in the highest bit of xl_info.
func (r Record) is(rmgr, info byte) bool { return r.bytes[17] == rmgr && r.bytes[16]&0x70 == info }

// Stamp returns a time at or after which the record was written, or the zero time if it has none. commit reports
// whether it is that of a commit. PREPARE TRANSACTION and ROLLBACK PREPARED count as such, since they must last too.
func (r Record) Stamp() (t time.Time, commit bool) {
	field := func(offset int) (int64, bool) {
		if _, data := r.parse(); len(data) >= offset+8 {
			return int64(binary.NativeEndian.Uint64(data[offset:])), true
		}
		return 0, false
	}
	offset := 0 // of xact_time
	switch {
	case isRecord(r.bytes, rmgrXLOG, infoShutdownCheckpoint), isRecord(r.bytes, rmgrXLOG, infoOnlineCheckpoint):
		if seconds, ok := field(64); ok { // CheckPoint.time
			t = time.Unix(seconds, 0).UTC()
		}
		return t, false
	case r.is(rmgrTransaction, infoPrepare):
		offset = 16 // of prepared_at
	case r.bytes[17] != rmgrTransaction || r.bytes[16]&0x70 > infoAbortPrepared:
		return t, false
	}
	microseconds, ok := field(offset)
	if !ok {
		return t, false
	}
	const year2000 = 946_684_800_000_000 // PostgreSQL's epoch
	return time.UnixMicro(year2000 + microseconds).UTC(), !r.is(rmgrTransaction, infoAbort)
}

// parse returns the record's first block reference (a RelFileLocator and a BlockNumber) and its main data, as
// access/xlogrecord.h lays them out. Either may be nil. It supports records with at most one block.
func (r Record) parse() (block, data []byte) {
	const hasImage, hasHole, compressed = 0x10, 0x01, 0x1C
	for rest := r.bytes[recordHeaderSize:]; len(rest) >= 2; {
		skip, length := 0, -1
		switch id := rest[0]; {
		case id == 255: // XLR_BLOCK_ID_DATA_SHORT
			skip, length = 2, int(rest[1])
		case id == 254 && len(rest) >= 5: // XLR_BLOCK_ID_DATA_LONG
			skip, length = 5, int(binary.NativeEndian.Uint32(rest[1:]))
		case id == 253: // XLR_BLOCK_ID_ORIGIN
			skip = 3
		case id == 252: // XLR_BLOCK_ID_TOPLEVEL_XID
			skip = 5
		case id == 0 && block == nil && len(rest) >= 20:
			if skip = 4; rest[1]&hasImage != 0 {
				if skip += 5; rest[8]&hasHole != 0 && rest[8]&compressed != 0 {
					skip += 2
				}
			}
			if len(rest) < skip+16 {
				return nil, nil
			}
			block, skip = rest[skip:skip+16], skip+16
		default:
			return nil, nil
		}
		if rest = rest[min(skip, len(rest)):]; length >= 0 {
			return block, rest[max(0, len(rest)-length):]
		}
	}
	return nil, nil
}
