package datacopy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

const (
	// Offsets in the header of a page; see "Database Page Layout" in the manual.
	checksumOffset = 8
	upperOffset    = 14

	maxSuspects = 4096
	// tornTime is the time for which a page may be half written.
	tornTime = 2 * time.Second
)

// Verifier checks the checksums of pages. A nil one checks nothing. It is safe for concurrent use.
type Verifier struct {
	mu       sync.Mutex
	suspects []suspect
	lastAt   time.Duration // since boot
}

// suspect is a page that was invalid when it was read. PostgreSQL may have been writing it.
type suspect struct {
	path   string
	offset int64
	hash   Hash
}

// Check verifies the pages in data, which begins at offset in a file. It changes data temporarily. It ignores free
// space and visibility maps, which PostgreSQL repairs by itself.
func (v *Verifier) Check(path string, offset int64, data []byte) {
	file, ok := pgdata.ParseRelationFile(path)
	if v == nil || !ok || file.Fork.IsMap() {
		return
	}

	for ; len(data) >= pgdata.PageSize; data, offset = data[pgdata.PageSize:], offset+pgdata.PageSize {
		if page := (*[pgdata.PageSize]byte)(data); !isValid(page, uint32(file.FirstPage()+offset/pgdata.PageSize)) {
			v.mu.Lock()
			v.lastAt = clock.SinceBoot()
			if len(v.suspects) < maxSuspects {
				v.suspects = append(v.suspects, suspect{path, offset, Sum(page[:])})
			}
			v.mu.Unlock()
		}
	}
}

// Confirm reads the invalid pages again, and describes those that have not changed, or returns "". It must follow all
// calls of Check. read returns a page, or less if it no longer exists. Damage is not an error: Confirm fails only if
// read does or ctx ends.
func (v *Verifier) Confirm(ctx context.Context, read func(path string, offset int64) ([]byte, error)) (string, error) {
	if v == nil || len(v.suspects) == 0 {
		return "", nil
	}

	err := clock.Sleep(ctx, v.lastAt+tornTime-clock.SinceBoot())
	damaged := slices.DeleteFunc(v.suspects, func(s suspect) bool {
		var page []byte
		if err == nil {
			page, err = read(s.path, s.offset)
		}
		return Sum(page) != s.hash
	})
	v.suspects = slices.Clip(damaged) // another reading may follow
	if err != nil || len(damaged) == 0 {
		return "", err
	}

	first := slices.MinFunc(damaged, func(a, b suspect) int {
		return cmp.Or(cmp.Compare(a.path, b.path), cmp.Compare(a.offset, b.offset))
	})
	text := fmt.Sprintf("invalid checksum in page %d of %s", first.offset/pgdata.PageSize, first.path)
	if len(damaged) > 1 {
		text += fmt.Sprintf(", and in at least %d more", len(damaged)-1)
	}
	return text, nil
}

var zeroPage [pgdata.PageSize]byte

// isValid reports whether a page is new and empty, or has the right checksum for its block number in the relation.
func isValid(page *[pgdata.PageSize]byte, block uint32) bool {
	if binary.NativeEndian.Uint16(page[upperOffset:]) == 0 {
		return bytes.Equal(page[:], zeroPage[:])
	}

	stored := binary.NativeEndian.Uint16(page[checksumOffset:])
	binary.NativeEndian.PutUint16(page[checksumOffset:], 0)
	sum := checksum(page)
	binary.NativeEndian.PutUint16(page[checksumOffset:], stored)
	return stored == uint16((sum^block)%65535+1)
}

// laneSeeds are the initial values of the 32 sums. They are part of PostgreSQL's format of a page, as is the formula;
// both are specified in src/include/storage/checksum_impl.h.
var laneSeeds = [32]uint32{
	0x5B1F36E9, 0xB8525960, 0x02AB50AA, 0x1DE66D2A, 0x79FF467A, 0x9BB9F8A3, 0x217E7CD2, 0x83E13D2C,
	0xF8D4474F, 0xE39EB970, 0x42C6AE16, 0x993216FA, 0x7B093B5D, 0x98DAFF3C, 0xF718902A, 0x0B1C9CDB,
	0xE58F764B, 0x187636BC, 0x5D7B3BB1, 0xE73DE7DE, 0x92BEC979, 0xCCA6C0B2, 0x304A0979, 0x85AA43D4,
	0x783125BB, 0x6CA8EAA2, 0xE407EAC6, 0x4B5CFC3E, 0x9FBF8C76, 0x15CA20BE, 0xF2CA9FD3, 0x959BD756,
}

// checksum reads a page as rows of 32 words, hashes each column with a variant of FNV-1a followed by two zeros, and
// combines the results. Four columns at a time stay in registers.
func checksum(page *[pgdata.PageSize]byte) (sum uint32) {
	mix := func(sum, word uint32) uint32 { return (sum^word)*16777619 ^ (sum^word)>>17 }
	for lane := 0; lane < len(laneSeeds); lane += 4 {
		a := laneSeeds[lane]
		b := laneSeeds[lane+1]
		c := laneSeeds[lane+2]
		d := laneSeeds[lane+3]
		for at := 4 * lane; at+16 <= pgdata.PageSize; at += 4 * len(laneSeeds) {
			words := (*[16]byte)(page[at:])
			a = mix(a, binary.NativeEndian.Uint32(words[0:]))
			b = mix(b, binary.NativeEndian.Uint32(words[4:]))
			c = mix(c, binary.NativeEndian.Uint32(words[8:]))
			d = mix(d, binary.NativeEndian.Uint32(words[12:]))
		}
		sum ^= mix(mix(a, 0), 0) ^ mix(mix(b, 0), 0) ^ mix(mix(c, 0), 0) ^ mix(mix(d, 0), 0)
	}
	return sum
}
