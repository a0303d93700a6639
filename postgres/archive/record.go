package archive

import (
	"encoding/binary"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Kinds of records, from PostgreSQL's access/rmgrlist.h, access/xact.h and catalog/pg_control.h.
const (
	infoShutdownCheckpoint = 0x00
	infoOnlineCheckpoint   = 0x10

	rmgrTransaction   = 1
	infoCommit        = 0x00
	infoPrepare       = 0x10
	infoAbort         = 0x20
	infoAbortPrepared = 0x40 // follows COMMIT PREPARED; no later kind ends a transaction
)

// checkpointTimeOffsets has the offset of CheckPoint.time by the size of the struct: up to PostgreSQL 18, and in 19. A
// checkpoint of another size counts as having no time, since a wrong one would end a restore before its target.
var checkpointTimeOffsets = map[int]int{88: 64, 96: 72}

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
func (r Record) is(rmgr, info byte) bool {
	return r.bytes[rmgrOffset] == rmgr && r.bytes[infoOffset]&operationMask == info
}

// Stamp returns a time at or after which the record was written, or the zero time if it has none. commit reports
// whether it is that of a commit. PREPARE TRANSACTION and ROLLBACK PREPARED count as such, since they must last too.
func (r Record) Stamp() (t time.Time, commit bool) {
	offset := 0 // of xact_time
	switch {
	case isRecord(r.bytes, rmgrXLOG, infoShutdownCheckpoint), isRecord(r.bytes, rmgrXLOG, infoOnlineCheckpoint):
		_, data := r.Parse(nil)
		if at, known := checkpointTimeOffsets[len(data)]; known {
			t = time.Unix(int64(binary.NativeEndian.Uint64(data[at:])), 0).UTC()
		}
		return t, false
	case r.is(rmgrTransaction, infoPrepare):
		offset = 16 // of prepared_at
	case r.bytes[rmgrOffset] != rmgrTransaction || r.bytes[infoOffset]&operationMask > infoAbortPrepared:
		return t, false
	}

	_, data := r.Parse(nil)
	if len(data) < offset+8 {
		return t, false
	}
	microseconds := int64(binary.NativeEndian.Uint64(data[offset:]))
	const year2000 = 946_684_800_000_000 // PostgreSQL's epoch
	return time.UnixMicro(year2000 + microseconds).UTC(), !r.is(rmgrTransaction, infoAbort)
}

// Kind returns the record's resource manager, and that manager's bits of xl_info.
func (r Record) Kind() (rmgr, info byte) {
	return r.bytes[rmgrOffset], r.bytes[infoOffset] & rmgrInfoMask
}

// XID returns the ID of the transaction or subtransaction that has written the record, or 0.
func (r Record) XID() uint32 { return binary.NativeEndian.Uint32(r.bytes[4:]) }
