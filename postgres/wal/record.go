package wal

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/pgctl/pgctl/model"
)

// The layout of XLogRecord, from PostgreSQL's access/xlogrecord.h.
const (
	xidOffset        = 4
	previousOffset   = 8
	infoOffset       = 16
	managerOffset    = 17
	crcOffset        = 20
	recordHeaderSize = 24

	recordAlignment = 8    // MAXALIGN
	managerInfoMask = 0xF0 // the resource manager's bits of xl_info
	infoFlag        = 0x80 // XLOG_XACT_HAS_INFO or XLOG_HEAP_INIT_PAGE; for other managers, part of the kind
)

// Kind is the type of a record: its resource manager in the upper byte, and that manager's operation in the lower.
type Kind uint16

// Resource managers, from PostgreSQL's access/rmgrlist.h.
const (
	managerXLOG        Kind = 0 << 8
	managerTransaction Kind = 1 << 8
	managerStorage     Kind = 2 << 8
	managerDatabase    Kind = 4 << 8
	managerTablespace  Kind = 5 << 8
	managerStandby     Kind = 8 << 8
	managerHeap        Kind = 10 << 8
	managerBtree       Kind = 11 << 8

	managerLogicalMessage Kind = 21 << 8 // the last one up to PostgreSQL 19
)

// The kinds that pgctl tells apart, from PostgreSQL's catalog/pg_control.h, access/xact.h, catalog/storage_xlog.h,
// commands/dbcommands_xlog.h, commands/tablespace.h and access/heapam_xlog.h.
const (
	ShutdownCheckpoint  = managerXLOG // operation 0, like the first of each group
	OnlineCheckpoint    = managerXLOG | 0x10
	Noop                = managerXLOG | 0x20
	Switch              = managerXLOG | 0x40 // the rest of the segment is padding
	ParameterChange     = managerXLOG | 0x60
	EndOfRecovery       = managerXLOG | 0x90
	OverwriteContrecord = managerXLOG | 0xD0

	Commit         = managerTransaction
	Prepare        = managerTransaction | 0x10
	Abort          = managerTransaction | 0x20
	CommitPrepared = managerTransaction | 0x30
	AbortPrepared  = managerTransaction | 0x40

	CreateFork    = managerStorage | 0x10
	TruncateForks = managerStorage | 0x20

	CopyDatabase   = managerDatabase // copies its files, for STRATEGY FILE_COPY or SET TABLESPACE
	CreateDatabase = managerDatabase | 0x10
	DropDatabase   = managerDatabase | 0x20

	CreateTablespace = managerTablespace
	DropTablespace   = managerTablespace | 0x10

	HeapInsert    = managerHeap
	HeapDelete    = managerHeap | 0x10
	HeapUpdate    = managerHeap | 0x20
	HeapHotUpdate = managerHeap | 0x40
	HeapInplace   = managerHeap | 0x70
)

func (k Kind) manager() Kind { return k &^ 0xFF }

// MayChangeHeap reports whether records of this kind can refer to the pages of ordinary tables. The later resource
// managers are for indexes, sequences and replication.
func (k Kind) MayChangeHeap() bool { return k < managerBtree }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC of a record, which covers its body and then its header.
func checksum(header []byte, bodySum uint32) uint32 {
	return crc32.Update(bodySum, castagnoli, header[:crcOffset])
}

// Record is a WAL record whose checksum is right. Its methods need one that a Reader has returned.
type Record struct {
	Start, End model.LSN // End is where recovery forks if it stops after the record

	bytes []byte
	magic uint16 // of its page
}

// Kind returns the type of the record.
func (r *Record) Kind() Kind {
	manager := Kind(r.bytes[managerOffset]) << 8
	operation := Kind(r.bytes[infoOffset] & managerInfoMask)
	if manager == managerTransaction || manager == managerHeap {
		operation &^= infoFlag
	}
	return manager | operation
}

// InitsPage reports whether an insert into a heap, or an update, begins its page afresh.
func (r *Record) InitsPage() bool { return r.bytes[infoOffset]&infoFlag != 0 }

// XID returns the ID of the transaction or subtransaction that has written the record, or 0.
func (r *Record) XID() uint32 { return binary.NativeEndian.Uint32(r.bytes[xidOffset:]) }

// Checksum returns the CRC that is stored in the record.
func (r *Record) Checksum() uint32 { return binary.NativeEndian.Uint32(r.bytes[crcOffset:]) }

func (r *Record) previous() model.LSN {
	return model.LSN(binary.NativeEndian.Uint64(r.bytes[previousOffset:]))
}

// isLong reports whether Reader.SkipLongData applies to the record.
func (r *Record) isLong() bool { return binary.NativeEndian.Uint32(r.bytes) > longRecord }

// Clone returns a copy that outlives the next call of Reader.Next.
func (r *Record) Clone() Record {
	clone := *r
	clone.bytes = slices.Clone(r.bytes)
	return clone
}

// Disable turns a record without block references into one that recovery ignores. See Encode.
func (r *Record) Disable() {
	r.bytes[managerOffset] = byte(Noop >> 8)
	r.bytes[infoOffset] = byte(Noop)
}

// Piece is the part of a record that lies in one page.
type Piece struct {
	At    model.LSN
	Bytes []byte
}

// Encode returns the record as it lies between the headers of pages. It renews the checksum first, so the pieces can
// replace the original after Disable or a change to its data. segmentSize is in bytes.
func (r *Record) Encode(segmentSize int64) (pieces []Piece) {
	bodySum := crc32.Checksum(r.bytes[recordHeaderSize:], castagnoli)
	binary.NativeEndian.PutUint32(r.bytes[crcOffset:], checksum(r.bytes, bodySum))

	at := r.Start
	for rest := r.bytes; len(rest) > 0; {
		nextPage := pageOf(at) + PageSize
		n := min(len(rest), int(nextPage-at))
		pieces = append(pieces, Piece{At: at, Bytes: rest[:n]})
		rest = rest[n:]
		at = afterHeader(nextPage, segmentSize)
	}
	return pieces
}
