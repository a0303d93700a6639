package backup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/pgctl/pgctl/backup/datacopy"
)

const (
	packPrefix = "packs-"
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

func (s packSet) firstMissingFrom(present packSet) (packID, bool) {
	for id := range s.all() {
		if !present.has(id) {
			return id, true
		}
	}
	return packID{}, false
}

// listPacks returns the packs that exist of those that the given backups have stored.
func (r *Repository) listPacks(backups []string) (packSet, error) {
	present := packSet{}
	for _, backup := range backups {
		names, err := r.List(packPrefix + backup)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if n, err := strconv.Atoi(name); err == nil && n >= 0 && n < maxPackNumber {
				present.add(packID{backup, n})
			}
		}
	}
	return present, nil
}

// putPack stores frames as p, and completes that.
func (r *Repository) putPack(p *pack, frames []byte) error {
	p.Encrypted = len(r.identities) > 0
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

// blockDecoder refuses a frame that exceeds the capacity of its destination.
var blockDecoder = sync.OnceValue(func() *zstd.Decoder {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true),
		zstd.IgnoreChecksum(true)) // the options are valid, and the hash is verified
	return d
})

// readBlocks passes each of the given blocks of a pack to use, by its index, once it has matched its hash. If they are
// few, it fetches only those.
func (r *Repository) readBlocks(p pack, blocks []block, use func(i int, data []byte) error) error {
	const (
		fewOf    = 16
		maxFrame = 2 * datacopy.BlockSize
	)

	stored := &storedFile{objects: r.objects, name: p.name()}
	var frames io.ReaderAt = stored
	if len(blocks)*fewOf > p.Blocks {
		whole := newBuffer()
		defer buffers.Put(whole)
		f, err := r.objects.Get(p.name())
		if err != nil {
			return err
		}
		_, err = whole.ReadFrom(io.LimitReader(f, 2*partSize))
		if err := errors.Join(err, f.Close()); err != nil {
			return fmt.Errorf("read %s: %w", p.name(), err)
		}
		frames = bytes.NewReader(whole.Bytes())
	}

	unreadable := func(err error) error { return cmp.Or(stored.err, damaged(p.name(), err)) }
	if p.Encrypted {
		decrypted, _, err := age.DecryptReaderAt(frames, p.Size, r.keysFor(p.name())...)
		if err != nil {
			return unreadable(err)
		}
		frames = decrypted
	}

	frame := make([]byte, maxFrame)
	data := make([]byte, 0, datacopy.BlockSize)
	for i, b := range blocks {
		n, err := frames.ReadAt(frame[:min(b.length, maxFrame)], int64(b.offset))
		if n == 0 || n != int(b.length) {
			return unreadable(cmp.Or(err, io.ErrUnexpectedEOF))
		}
		data, err = blockDecoder().DecodeAll(frame[:n], data[:0])
		if err != nil {
			return unreadable(err)
		}
		if datacopy.Sum(data) != b.hash {
			return unreadable(errors.New("a block does not match its hash"))
		}

		if err := use(i, data); err != nil {
			return err
		}
	}
	return nil
}

// storedFile reads ranges of a file as it is stored.
type storedFile struct {
	objects objects
	name    string
	err     error // the first that says nothing about the content
}

func (f *storedFile) ReadAt(p []byte, offset int64) (n int, err error) {
	var from io.ReadCloser
	if b, ok := f.objects.(*bucket); ok {
		from, err = b.getFrom(f.name, offset, int64(len(p)))
	} else {
		from, err = f.objects.Get(f.name)
		if err == nil {
			_, err = from.(io.Seeker).Seek(offset, io.SeekStart)
		}
	}
	if from != nil {
		defer from.Close()
	}

	for n < len(p) && err == nil {
		var read int
		read, err = from.Read(p[n:])
		n += read
	}
	if n == len(p) {
		return n, nil
	}
	if err != io.EOF { // as in io.Reader; a wrapped one stems from a broken connection
		f.err = cmp.Or(f.err, err)
	}
	return n, err
}
