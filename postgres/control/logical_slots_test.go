package control_test

import (
	"encoding/binary"
	"hash/crc32"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/postgres/control"
)

// A cluster's superusers control these files, and the daemon makes a path of the name in them.
func FuzzSlotFile(f *testing.F) {
	f.Add("feed")
	f.Add("../feed")
	f.Fuzz(func(t *testing.T, name string) {
		file := make(control.SlotFile, 200)
		copy(file[16:80], name)
		binary.NativeEndian.PutUint32(file, 0x1051CA1)
		binary.NativeEndian.PutUint32(file[12:], 184)
		binary.NativeEndian.PutUint32(file[4:], crc32.Checksum(file[8:], crc32.MakeTable(crc32.Castagnoli)))
		got := file.Name()
		if (got != "" && (filepath.Base(got) != got || got[0] == '.')) || (name == "feed" && got != name) {
			t.Errorf("%q has the name %q", name, got)
		}
		file[199]++
		if file.Name() != "" || control.SlotFile(name).Name() != "" {
			t.Error("a damaged file has a name")
		}
	})
}
