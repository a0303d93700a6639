package archive

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/postgres/wal"
)

func TestCreatedTablespacesAcrossSegments(t *testing.T) {
	for left := 0; left < 64; left += 8 { // bytes for the record in the first segment
		w := &testWAL{}
		w.fill(left)
		w.add(wal.CreateTablespace, 1, mainData("oid./srv/tablespace1\x00"))
		for range 3 {
			w.switchSegment()
		}

		path := filepath.Join(t.TempDir(), "segment")
		spool := t.TempDir()
		var found []string
		for segment := range slices.Chunk(w.data, testSegment) {
			if err := os.WriteFile(path, segment, 0o600); err != nil {
				t.Fatal(err)
			}
			locations, err := CreatedTablespaces(path, spool)
			if err != nil {
				t.Fatal(err)
			}
			found = append(found, locations...)
		}

		if !slices.Equal(found, []string{"/srv/tablespace1"}) {
			t.Errorf("with %d bytes before the boundary, found %q", left, found)
		}
		if kept, err := os.ReadDir(spool); err != nil || len(kept) > 2 {
			t.Errorf("the spool grows: %v, %v", kept, err)
		}
	}
}

func TestOnlyPaddingMayDiffer(t *testing.T) {
	w := &testWAL{}
	w.commit(1)
	padding := len(w.data) + recordHeaderSize
	w.switchSegment()

	for offset := range padding + 8 {
		other := slices.Clone(w.data)
		other[offset]++
		if same := sameUpToSwitch(w.data, other); same != (offset >= padding) {
			t.Errorf("with byte %d changed and padding from %d, same = %v", offset, padding, same)
		}
	}
}
