package control

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// After a crash, a segment may contain arbitrary bytes.
func FuzzWAL(f *testing.F) {
	page := make([]byte, 3*walPageSize)
	binary.NativeEndian.PutUint16(page[2:], pageIsFirst)
	binary.NativeEndian.PutUint64(page[8:], 1<<20)
	record := page[longHeaderSize:][:100]
	binary.NativeEndian.PutUint32(record, 100)
	sum := crc32.Update(crc32.Checksum(record[recordHeaderSize:], crcTable), crcTable, record[:20])
	binary.NativeEndian.PutUint32(record[20:], sum)
	f.Add(page)
	f.Fuzz(func(t *testing.T, data []byte) {
		w := &walReader{dir: t.TempDir(), newest: 1}
		defer w.close()
		path := filepath.Join(w.dir, "000000010000000000000001")
		if err := os.WriteFile(path, data[:min(len(data), 1<<20)], 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, 1<<20); err != nil {
			t.Fatal(err)
		}
		const begin = model.LSN(1 << 20)
		last, end, err := w.scan(t.Context(), begin)
		if err == nil && (last < begin || end <= last || end > 2*begin) {
			t.Errorf("the last record goes from %s to %s", last, end)
		}
	})
}
