package repository

import (
	"io"
	"runtime"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/backup/datacopy"
)

// A check reads whole packs, and the longer it takes, the later the next one finds a missing file.
func TestReadingAPackAllocatesItOnce(t *testing.T) {
	const size = packBlocks * datacopy.BlockSize
	r := must(Open(Access{URL: t.TempDir()}, "shop/1"))
	p := pack{packID: packID{Backup: idOfDay(1)}}
	encoder := must(zstd.NewWriter(nil))
	var frames []byte
	for range packBlocks {
		frames = encoder.EncodeAll(make([]byte, datacopy.BlockSize), frames)
	}
	if err := r.putPack(&p, frames); err != nil {
		t.Fatal(err)
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f := must(r.Get(p.name()))
	defer f.Close()
	runtime.ReadMemStats(&after)
	if n := must(io.Copy(io.Discard, f)); n != size {
		t.Errorf("read %d bytes, want %d", n, size)
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 4*size {
		t.Errorf("allocated %d MiB for a pack of %d MiB", allocated>>20, size>>20)
	}
}
