package archive

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const testPage, testSegment = 8 << 10, 1 << 20

// segmentWith lays out records, whose first continued bytes belong to an earlier one, as the segment at address.
func segmentWith(address int, stream []byte, continued int) []byte {
	segment := make([]byte, testSegment)
	binary.NativeEndian.PutUint64(segment[8:], uint64(address))
	binary.NativeEndian.PutUint32(segment[16:], uint32(continued))
	binary.NativeEndian.PutUint32(segment[32:], testSegment)
	binary.NativeEndian.PutUint32(segment[36:], testPage)
	for at := 0; at < testSegment; at += testPage {
		header := max(pageHeaderSize, headerSize-at)
		stream = stream[copy(segment[at+header:at+testPage], stream):]
	}
	return segment
}

func recordWith(rmgr, info byte, body string) []byte {
	record := append(make([]byte, recordHeaderSize), body...)
	binary.NativeEndian.PutUint32(record, uint32(len(record)))
	record[16] = info
	record[17] = rmgr
	return record
}

func TestCreatedTablespacesAcrossSegments(t *testing.T) {
	const capacity = testSegment - testSegment/testPage*pageHeaderSize - (headerSize - pageHeaderSize)
	create := recordWith(rmgrTablespace, infoCreateTblspc, "\xff\x15oid./srv/tablespace1\x00")
	for before := 0; before < len(create)+16; before += 8 { // bytes left for it in the first segment
		stream := append(recordWith(10, 0, strings.Repeat("x", capacity-before-recordHeaderSize)), create...)
		rest := stream[min(capacity, len(stream)):]
		continued := 0
		if before > 0 {
			continued = len(rest)
		}
		dir := t.TempDir()
		var found []string
		for _, segment := range [][]byte{segmentWith(testSegment, stream, 0), segmentWith(2*testSegment, rest, continued)} {
			if err := os.WriteFile(filepath.Join(dir, "segment"), segment, 0o600); err != nil {
				t.Fatal(err)
			}
			locations, err := CreatedTablespaces(filepath.Join(dir, "segment"), dir)
			if err != nil {
				t.Fatal(err)
			}
			found = append(found, locations...)
		}
		if !slices.Equal(found, []string{"/srv/tablespace1"}) {
			t.Errorf("with %d bytes before the boundary, found %q", before, found)
		}
	}
}

func FuzzRecords(f *testing.F) {
	page := make([]byte, 1<<10)
	binary.NativeEndian.PutUint32(page[36:], 1<<10)
	copy(page[headerSize:], "\x23\x00\x00\x00............\x00\x05......\xff\x09oid./srv\x00")
	if got, _ := createdTablespaces(nil, page); len(got) != 1 || got[0] != "/srv" {
		f.Errorf("createdTablespaces = %q", got)
	}
	f.Add([]byte(nil), page)
	f.Fuzz(func(t *testing.T, head, segment []byte) {
		createdTablespaces(head, segment)
		if sameUpToSwitch(segment, nil) {
			t.Error("a segment equals an empty file")
		}
	})
}

func FuzzBlocks(f *testing.F) {
	for _, compression := range []byte{0, byPGLZ, byLZ4, byZstd} {
		f.Add(string([]byte{0, hasImage | sameRelation, 0, 0, 4, 0, 0, 0, compression, 0, 0, 0, 0}) + "\x02a\x0f\x01")
	}
	f.Fuzz(func(t *testing.T, body string) {
		blocks, _ := Record{bytes: recordWith(rmgrHeap, 0, body)}.Parse(nil)
		for _, b := range blocks {
			if page, err := b.Page(); err == nil && page != nil && len(page) != relationPageSize {
				t.Errorf("a page has %d bytes", len(page))
			}
		}
	})
}
