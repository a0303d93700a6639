package reserve

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model/disk"
)

// The last cluster on a disk is purged while the next one is being created.
func TestRemovedReserveIsRebuilt(t *testing.T) {
	d, leave := new(Disks).Join(t.TempDir(), false)
	defer leave()
	wanted := d.Measure().Owed
	if wanted == 0 || d.Measure().Level() == disk.Full {
		t.Skip("the temporary directory gets no reserve")
	}

	for n := range 2 {
		_, err := d.Maintain(time.Duration(n) * time.Second)
		files, _ := os.ReadDir(filepath.Join(d.dir, Name))
		if err != nil || int64(len(files)) != wanted {
			t.Fatalf("round %d: %d of %d pieces; error: %v", n, len(files), wanted, err)
		}
		RemoveUnused(d.dir)
	}
}
