package repository

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
)

const (
	packPrefix = model.PackPrefix
	// A pack ends with either of these, or with its batch.
	packSize   = partSize - 2*datacopy.BlockSize
	packBlocks = 1024
	// maxPackNumber bounds the memory that a forged name can claim. It allows for 64 TB in one backup.
	maxPackNumber = 1 << 24
)

// packID names a pack.
type packID struct {
	Backup string `json:"backup"` // the ID of the one that stored it, which may have expired or failed
	Number int    `json:"number"`
}

func (id packID) name() string { return fmt.Sprintf("%s%s/%06d", packPrefix, id.Backup, id.Number) }

// parsePack is the inverse of packID.name.
func parsePack(name string) (packID, bool) {
	backup, number, _ := strings.Cut(strings.TrimPrefix(name, packPrefix), "/")
	n, err := strconv.Atoi(number)
	return packID{backup, n}, IsPack(name) && err == nil && n >= 0 && n < maxPackNumber
}

// IsPack reports whether a file of a repository holds blocks, which later backups may share.
func IsPack(name string) bool { return strings.HasPrefix(name, packPrefix) }

// pack describes a file of blocks. Each block is a zstd frame of its own, so that it can be read alone.
type pack struct {
	packID
	Size      int64 `json:"size"` // in bytes, as stored
	Blocks    int   `json:"blocks"`
	Encrypted bool  `json:"encrypted,omitempty"`
}

// packSet has a bitmap for each packID.Backup. Pack n is the bit with the value 1<<(n%8) in byte n/8.
type packSet map[string][]byte

func (s packSet) has(id packID) bool {
	bitmap := s[id.Backup]
	return id.Number >= 0 && id.Number/8 < len(bitmap) && bitmap[id.Number/8]&(1<<(id.Number%8)) != 0
}

func (s packSet) add(id packID) {
	bitmap := s.grow(id.Backup, id.Number/8+1)
	bitmap[id.Number/8] |= 1 << (id.Number % 8)
}

func (s packSet) grow(backup string, size int) []byte {
	s[backup] = append(s[backup], make([]byte, max(size-len(s[backup]), 0))...)
	return s[backup]
}

func (s packSet) addAll(other packSet) {
	for backup, bitmap := range other {
		own := s.grow(backup, len(bitmap))
		for i, b := range bitmap {
			own[i] |= b
		}
	}
}

func (s packSet) count() (n int) {
	for _, bitmap := range s {
		for _, b := range bitmap {
			n += bits.OnesCount8(b)
		}
	}
	return n
}

// all yields the packs in the order of their names.
func (s packSet) all() iter.Seq[packID] {
	return func(yield func(packID) bool) {
		for _, backup := range slices.Sorted(maps.Keys(s)) {
			for n := range 8 * len(s[backup]) {
				if id := (packID{backup, n}); s.has(id) && !yield(id) {
					return
				}
			}
		}
	}
}

// packSizes has the sizes of packs in bytes, by packID.Backup and packID.Number.
type packSizes map[string]map[int]int64

// of returns 0 for a pack that is missing.
func (s packSizes) of(id packID) int64 { return s[id.Backup][id.Number] }

// dropSmallest removes the n backups whose packs have the fewest bytes.
func (s packSizes) dropSmallest(n int) {
	totals := map[string]int64{}
	for backup, sizes := range s {
		for _, size := range sizes {
			totals[backup] += size
		}
	}

	bySize := slices.SortedFunc(maps.Keys(s), func(a, b string) int { return cmp.Compare(totals[a], totals[b]) })
	for _, backup := range bySize[:n] {
		delete(s, backup)
	}
}

// sizeSums has a checksum of the sizes of packs for each packID.Backup. With it, a listing shows a wrong size without
// the index, which is far larger. The weights make it notice packs that have changed places.
type sizeSums map[string]int64

func (s sizeSums) add(id packID, size int64) { s[id.Backup] += size * int64(id.Number+1) }

// listPacks returns the packs that exist of those that the given backups have stored.
func (r *Repository) listPacks(backups []string) (packSizes, error) {
	present := packSizes{}
	for _, backup := range backups {
		sizes, err := r.Sizes(packPrefix + backup)
		if err != nil {
			return nil, err
		}

		present[backup] = map[int]int64{}
		for name, size := range sizes {
			if n, err := strconv.Atoi(name); err == nil {
				present[backup][n] = size
			}
		}
	}
	return present, nil
}

// putPack stores frames as p, and completes that.
func (r *Repository) putPack(p *pack, frames []byte) error {
	p.Encrypted = len(r.keys) > 0
	if p.Encrypted {
		stored := newBuffer()
		defer buffers.Put(stored)
		out, err := r.seal(p.name(), stored)
		if err != nil {
			return err
		}
		_, err = out.Write(frames)
		if err := errors.Join(err, out.Close()); err != nil {
			return err
		}
		frames = stored.Bytes()
	}

	p.Size = int64(len(frames))
	r.written.Add(p.Size)
	return r.putStored(p.name(), frames)
}
