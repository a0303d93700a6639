package wal_test

import (
	"bytes"
	"encoding/binary"
	"iter"
)

// The layout of WAL, from PostgreSQL's access/xlog_internal.h and access/xlogrecord.h.
const (
	idDataShort = 255
	idDataLong  = 254
	idOrigin    = 253
	oidSize     = 4

	infoOffset    = 16   // of xl_info in XLogRecord
	rmgrOffset    = 17   // of xl_rmid
	rmgrInfoMask  = 0xF0 // the resource manager's bits of xl_info
	operationMask = 0x70 // the same without the highest, which some use as a flag

	rmgrXLOG   = 0
	infoSwitch = 0x40

	rmgrTablespace   = 5
	infoCreateTblspc = 0x00
)

// withoutPageHeaders returns the records of a segment as one sequence of bytes, and how many of them continue a record
// of the previous segment. It returns nil for a malformed segment.
func withoutPageHeaders(segment []byte) (stream []byte, continued int) {
	if len(segment) < longHeaderSize {
		return nil, 0
	}
	pageSize := int(binary.NativeEndian.Uint32(segment[36:]))
	if pageSize < 1<<10 || len(segment)%pageSize != 0 {
		return nil, 0
	}

	stream = append(make([]byte, 0, len(segment)), segment[longHeaderSize:pageSize]...)
	for at := pageSize; at < len(segment); at += pageSize {
		stream = append(stream, segment[at+shortHeaderSize:at+pageSize]...)
	}
	return stream, min(int(binary.NativeEndian.Uint32(segment[16:])), len(stream))
}

// records yields the offset and the bytes of each record that has its whole header in stream, starting at offset from.
// The last one may be cut off. Checksums are not verified.
func records(stream []byte, from int) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for at := align(from); at+recordHeaderSize <= len(stream); {
			length := int(binary.NativeEndian.Uint32(stream[at:]))
			if length < recordHeaderSize || !yield(at, stream[at:min(at+length, len(stream))]) {
				return
			}
			at = align(at + length)
		}
	}
}

func isRecord(record []byte, rmgr, info byte) bool {
	return record[rmgrOffset] == rmgr && record[infoOffset]&rmgrInfoMask == info
}

// createdTablespaces scans a segment. head is the part of its first record that lies in the previous segment, and next
// is the same for the following segment. Both are empty if the record is known to be of another kind.
func createdTablespaces(head, segment []byte) (locations []string, next []byte) {
	stream, from := withoutPageHeaders(segment)
	if len(head) > 0 && from > 0 { // otherwise a crash has aborted the record
		stream = append(head[:len(head):len(head)], stream...)
		from = 0
	}

	for at, record := range records(stream, from) {
		from = at + len(record)
		switch complete := len(record) == int(binary.NativeEndian.Uint32(record)); {
		case isRecord(record, rmgrXLOG, infoSwitch):
			return locations, nil
		case !isRecord(record, rmgrTablespace, infoCreateTblspc):
		case !complete:
			return locations, record
		default:
			if location := tablespaceLocation(record[recordHeaderSize:]); len(location) > 0 {
				locations = append(locations, string(location))
			}
		}
	}

	if rest := stream[min(align(from), len(stream)):]; len(rest) < recordHeaderSize {
		return locations, rest // too short to tell its kind
	}
	return locations, nil
}

// tablespaceLocation returns the path in an xl_tblspc_create_rec, which follows the record's fragment headers.
func tablespaceLocation(body []byte) []byte {
	for len(body) > 0 {
		var skip int
		switch body[0] {
		case idDataShort:
			return bytes.TrimRight(body[min(2+oidSize, len(body)):], "\x00")
		case idDataLong:
			return bytes.TrimRight(body[min(5+oidSize, len(body)):], "\x00")
		case idOrigin:
			skip = 3
		default: // idToplevelXID
			skip = 5
		}
		body = body[min(skip, len(body)):]
	}
	return nil
}
