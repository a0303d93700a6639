package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
)

// The layout of WAL, from PostgreSQL's access/xlog_internal.h and access/xlogrecord.h.
const (
	pageHeaderSize   = 24 // XLogPageHeaderData
	recordHeaderSize = 24 // XLogRecord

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
	if len(segment) < headerSize {
		return nil, 0
	}
	pageSize := int(binary.NativeEndian.Uint32(segment[36:]))
	if pageSize < 1<<10 || len(segment)%pageSize != 0 {
		return nil, 0
	}

	stream = append(make([]byte, 0, len(segment)), segment[headerSize:pageSize]...)
	for at := pageSize; at < len(segment); at += pageSize {
		stream = append(stream, segment[at+pageHeaderSize:at+pageSize]...)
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

// sameUpToSwitch reports whether two copies of a segment are equal up to and including a switch record. Nothing after
// it is ever read. A standby has arbitrary bytes there if its primary died before it had sent the padding.
func sameUpToSwitch(a, b []byte) bool {
	left, continued := withoutPageHeaders(a)
	right, _ := withoutPageHeaders(b)
	for at, record := range records(left, continued) {
		if isRecord(record, rmgrXLOG, infoSwitch) {
			return bytes.HasPrefix(right, left[:at+len(record)]) && bytes.Equal(a[:headerSize], b[:headerSize])
		}
	}
	return false
}

// CreatedTablespaces returns the locations in the CREATE TABLESPACE records that end in the WAL file at path. To find
// one that begins in the previous segment, it must have been called for that with the same directory spool. Only I/O on
// path or spool can fail; a file that is no segment has no locations.
func CreatedTablespaces(path, spool string) ([]string, error) {
	segment, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	address, size, err := readHeader(bytes.NewReader(segment))
	if err != nil {
		return nil, nil //nolint:nilerr // a history file, or a segment that recovery rejects
	}

	headFile := func(boundary int64) string { return filepath.Join(spool, fmt.Sprintf("head-%X", boundary)) }
	head, err := os.ReadFile(headFile(int64(address)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	locations, head := createdTablespaces(head, segment)
	if len(head) == 0 {
		return locations, os.RemoveAll(headFile(int64(address) + size)) // of this segment on another timeline
	}
	return locations, os.WriteFile(headFile(int64(address)+size), head, 0o600)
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
