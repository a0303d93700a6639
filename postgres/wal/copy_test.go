package wal

import (
	"encoding/binary"
	"errors"
	"testing"
)

// A copy can end after the first record of a move, when the old files are gone but no record says so yet.
func TestFirstRecordOfAMoveSpoilsACopy(t *testing.T) {
	const (
		shortData = "\xff\x10" // XLR_BLOCK_ID_DATA_SHORT, and a length of 16
		database  = 16384
	)
	for target, want := range map[uint32]error{database: ErrUnrepairable, database + 1: nil} {
		body := []byte(shortData)
		for _, oid := range []uint32{target, 20000, database, 1663} { // each database is followed by its tablespace
			body = binary.NativeEndian.AppendUint32(body, oid)
		}

		var check CopyCheck
		check.Note(recordWith(CopyDatabase, string(body)))
		if err := check.Err(); !errors.Is(err, want) {
			t.Errorf("a copy to database %d: %v, want %v", target, err, want)
		}
	}
}
