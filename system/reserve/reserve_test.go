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

func TestReleasedReserveIsNotForJobs(t *testing.T) {
	home := filepath.Join(t.TempDir(), "instances")
	job := filepath.Join(home, "shop-0", "k3v9x2ab", "drill")
	if err := os.MkdirAll(job, 0o700); err != nil {
		t.Fatal(err)
	}
	d, leave := new(Disks).Join(home, false)
	defer leave()
	wanted := d.Measure().Owed
	if wanted == 0 || d.Measure().Level() == disk.Full {
		t.Skip("the temporary directory gets no reserve")
	}
	if _, err := d.Maintain(0); err != nil {
		t.Fatal(err)
	}

	for _, keep := range []int64{wanted, wanted / 2, 0} {
		d.shrink(keep)
		if b, err := JobBudget(job); err != nil || b.Owed != wanted-keep {
			t.Errorf("with %d of %d pieces, %d are owed; error: %v", keep, wanted, b.Owed, err)
		}
	}
	if info, err := os.Stat(filepath.Join(home, Name)); err != nil || info.Mode().Perm() != 0o744 {
		t.Errorf("other users must be able to list the reserve, but not to enter it: %v, %v", info, err)
	}
}
