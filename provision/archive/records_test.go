package archive

import (
	"encoding/binary"
	"testing"
)

func FuzzRecords(f *testing.F) {
	page := make([]byte, 1<<10)
	binary.NativeEndian.PutUint32(page[36:], 1<<10)
	copy(page[headerSize:], "\x23\x00\x00\x00............\x00\x05......\xff\x09oid./srv\x00")
	if got := CreatedTablespaces(page); len(got) != 1 || got[0] != "/srv" {
		f.Errorf("CreatedTablespaces = %q", got)
	}
	f.Add(page)
	f.Fuzz(func(t *testing.T, segment []byte) {
		CreatedTablespaces(segment)
		if sameUpToSwitch(segment, nil) {
			t.Error("a segment equals an empty file")
		}
	})
}
