package wal

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/pgctl/pgctl/model"
)

// fields reads the main data of a record from front to back. Past the end it returns zeros, and sets short.
type fields struct {
	rest  []byte
	short bool
}

func (r *Record) fields() fields {
	_, data := r.Parse(nil)
	return fields{rest: data}
}

func (f *fields) take(n int) []byte {
	if n > len(f.rest) {
		*f = fields{short: true}
		return nil
	}
	taken := f.rest[:n]
	f.rest = f.rest[n:]
	return taken
}

func (f *fields) uint32() uint32 {
	if data := f.take(4); !f.short {
		return binary.NativeEndian.Uint32(data)
	}
	return 0
}

func (f *fields) uint64() uint64 {
	if data := f.take(8); !f.short {
		return binary.NativeEndian.Uint64(data)
	}
	return 0
}

func (f *fields) relation() Relation {
	if data := f.take(relationSize); !f.short {
		return parseRelation(data)
	}
	return Relation{}
}

// array reads a count, and returns that many items of the given size in bytes.
func (f *fields) array(itemSize int) fields {
	count := int(f.uint32())
	return fields{rest: f.take(count * itemSize)}
}

// timestamp reads a TimestampTz, which counts microseconds.
func (f *fields) timestamp() time.Time {
	const year2000 = 946_684_800_000_000 // PostgreSQL's epoch
	microseconds := int64(f.uint64())
	if f.short {
		return time.Time{}
	}
	return time.UnixMicro(year2000 + microseconds).UTC()
}

// Stamp returns a time at or after which the record was written, or the zero time if it has none. commit reports
// whether it is that of a commit. PREPARE TRANSACTION and ROLLBACK PREPARED count as such, since they must last too.
func (r *Record) Stamp() (t time.Time, commit bool) {
	switch kind := r.Kind(); kind {
	case ShutdownCheckpoint, OnlineCheckpoint:
		return r.checkpointTime(), false
	case Prepare, Commit, Abort, CommitPrepared, AbortPrepared:
		f := r.fields()
		if kind == Prepare {
			f.take(16) // up to prepared_at
		}
		t = f.timestamp()
		return t, kind != Abort && !f.short
	default:
		return time.Time{}, false
	}
}

// checkpointTimeOffsets has the offset of CheckPoint.time by the size of the struct: up to PostgreSQL 18, and in 19. A
// checkpoint of another size counts as having no time, since a wrong one would end a restore before its target.
var checkpointTimeOffsets = map[int]int{88: 64, 96: 72}

func (r *Record) checkpointTime() time.Time {
	f := r.fields()
	offset, known := checkpointTimeOffsets[len(f.rest)]
	if !known {
		return time.Time{}
	}
	f.take(offset)
	return time.Unix(int64(f.uint64()), 0).UTC()
}

// Redo returns the redo point of a checkpoint record, or 0 if it is malformed.
func (r *Record) Redo() model.LSN {
	f := r.fields()
	return model.LSN(f.uint64())
}

// CreatedTablespace returns the content of a CreateTablespace record, or zeros if it is malformed. location is part of
// the record, and is empty for a tablespace inside the data directory.
func (r *Record) CreatedTablespace() (oid uint32, location []byte) {
	f := r.fields()
	oid = f.uint32()
	return oid, bytes.TrimRight(f.rest, "\x00")
}

// MaxPrepared returns max_prepared_transactions in a ParameterChange record (xl_parameter_change), or 0 if that is
// malformed.
func (r *Record) MaxPrepared() int {
	f := r.fields()
	f.take(12) // max_connections, max_worker_processes and max_wal_senders
	return int(f.uint32())
}

// setsMinimalLevel reports whether a ParameterChange record has wal_level = minimal, or is malformed. New relations are
// then filled without WAL.
func (r *Record) setsMinimalLevel() bool {
	f := r.fields()
	f.take(20) // five limits
	return f.uint32() == 0
}

// CopiedDatabase returns the OIDs in a CopyDatabase record. They are equal if the database moves to another tablespace,
// or the record is malformed.
func (r *Record) CopiedDatabase() (from, to uint32) {
	f := r.fields()
	to = f.uint32()
	f.take(4) // its tablespace
	from = f.uint32()
	if f.short {
		return 0, 0
	}
	return from, to
}

// Outcome is the end of a transaction or subtransaction.
type Outcome struct {
	XID             uint32
	Committed       bool
	Subtransactions []uint32   // that end with it
	Unlinked        []Relation // whose files it removes
}

// Flags in xl_xact_xinfo, from PostgreSQL's access/xact.h, in the order of the parts that they announce.
const (
	hasDatabase        = 1 << 0
	hasSubtransactions = 1 << 1
	hasRelations       = 1 << 2
	hasDroppedStats    = 1 << 8
	hasInvalidations   = 1 << 3
	hasPreparedXID     = 1 << 4
)

// Outcome decodes a Commit, Abort, CommitPrepared or AbortPrepared record. It returns ErrInvalid if that is too short.
func (r *Record) Outcome() (Outcome, error) {
	o := Outcome{XID: r.XID(), Committed: r.Kind() == Commit || r.Kind() == CommitPrepared}
	f := r.fields()
	f.timestamp() // see Stamp
	var parts uint32
	if r.bytes[infoOffset]&infoFlag != 0 {
		parts = f.uint32()
	}

	if parts&hasDatabase != 0 {
		f.take(8)
	}
	if parts&hasSubtransactions != 0 {
		for items := f.array(4); len(items.rest) > 0; {
			o.Subtransactions = append(o.Subtransactions, items.uint32())
		}
	}
	if parts&hasRelations != 0 {
		for items := f.array(relationSize); len(items.rest) > 0; {
			o.Unlinked = append(o.Unlinked, items.relation())
		}
	}
	if parts&hasDroppedStats != 0 {
		f.array(r.statsItemSize())
	}
	if parts&hasInvalidations != 0 {
		f.array(16)
	}
	if parts&hasPreparedXID != 0 {
		o.XID = f.uint32()
	}

	if f.short {
		return Outcome{}, invalid("the record at %s is too short for the end of a transaction", r.Start)
	}
	return o, nil
}

// statsItemSize returns the size of xl_xact_stats_item, whose object ID has 64 bits since PostgreSQL 18.
func (r *Record) statsItemSize() int {
	if r.magic > magicOf17 {
		return 16
	}
	return 12
}
