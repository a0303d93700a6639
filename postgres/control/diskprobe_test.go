package control

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/pgctl/pgctl/system/userfs"
)

func TestDiskProbesShareOnlyRecentSuccess(t *testing.T) {
	var now time.Duration
	probes := &DiskProbes{Clock: func() time.Duration { return now }}
	first := t.TempDir()
	second := t.TempDir()
	wrote := func(dir string) bool {
		t.Helper()
		if err := probes.Write(dir); err != nil {
			t.Fatal(err)
		}
		return userfs.Own.Exists(filepath.Join(dir, "probe"))
	}
	if !wrote(first) || wrote(second) {
		t.Error("two directories on one file system do not share a write")
	}
	now += sharedProbeAge
	if probes.Write(filepath.Join(first, "probe")) == nil { // not a directory
		t.Error("a failed write passed")
	}
	if !wrote(second) {
		t.Error("an outdated or failed write was shared")
	}
}
