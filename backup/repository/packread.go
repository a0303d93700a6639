package repository

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/backup/datacopy"
)

const (
	// fewOf is the share of a pack's blocks up to which only their ranges are fetched.
	fewOf = 16
	// joinedGap is the distance in bytes up to which two blocks are one range. age reads that much at once.
	joinedGap = 64 << 10
	// rangesAtOnce limits the requests for one pack.
	rangesAtOnce = 8
)

// blockDecoder refuses a frame that exceeds the capacity of its destination.
var blockDecoder = sync.OnceValue(func() *zstd.Decoder {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true),
		zstd.IgnoreChecksum(true)) // the options are valid, and the hash is verified
	return d
})

// packRead is the reading of some blocks of a pack. Call load from any goroutine, and then use.
type packRead struct {
	pack
	places []place // in the order of their frames

	frames io.ReaderAt   // decrypted
	buffer *bytes.Buffer // to return to the pool, or nil
	err    error
}

// newPackRead sorts places.
func newPackRead(p pack, places []place) *packRead {
	slices.SortStableFunc(places, func(a, b place) int { return cmp.Compare(a.block.offset, b.block.offset) })
	return &packRead{pack: p, places: places}
}

func (p *packRead) isWhole() bool { return len(p.places)*fewOf > p.Blocks }

// memory estimates the bytes that load takes.
func (p *packRead) memory() int64 {
	if p.isWhole() {
		return min(max(p.Size, 0), 2*partSize)
	}
	return int64(len(p.places)) * datacopy.BlockSize
}

// ownBuffer returns room for the whole pack, outside the pool.
func (p *packRead) ownBuffer() *bytes.Buffer {
	return bytes.NewBuffer(make([]byte, 0, p.memory()+bytes.MinRead))
}

// load fetches and decrypts the frames.
func (p *packRead) load(r *Repository) {
	switch {
	case !p.isWhole():
		p.err = p.loadRanges(r)
	case p.memory() > partSize/2:
		p.buffer = newBuffer()
		p.frames, p.err = r.openPack(p.pack, p.buffer)
	default:
		p.frames, p.err = r.openPack(p.pack, p.ownBuffer())
	}
}

// openPack fetches a whole pack, and decrypts it into frames.
func (r *Repository) openPack(p pack, frames *bytes.Buffer) (io.ReaderAt, error) {
	f, err := r.objects.Get(p.name())
	if err != nil {
		return nil, err
	}
	defer f.Close()

	stored := &watchedReader{Reader: io.LimitReader(f, 2*partSize)}
	var plain io.Reader = stored
	if p.Encrypted {
		plain, err = age.Decrypt(stored, r.keysFor(p.name())...)
	}
	if err == nil {
		_, err = frames.ReadFrom(plain)
	}

	switch {
	case stored.err != nil:
		return nil, fmt.Errorf("read %s: %w", p.name(), stored.err)
	case err != nil:
		return nil, unopened(p.name(), err)
	}
	return bytes.NewReader(frames.Bytes()), nil
}

func (p *packRead) loadRanges(r *Repository) (err error) {
	stored := &storedFile{objects: r.objects, name: p.name()}
	var frames io.ReaderAt = stored
	if p.Encrypted {
		frames, _, err = age.DecryptReaderAt(stored, p.Size, r.keysFor(p.name())...)
	}

	ranges := rangesOf(p.places)
	if err == nil {
		err = ranges.fill(frames)
	}
	if err != nil {
		return cmp.Or(stored.err, unopened(p.name(), err))
	}
	p.frames = ranges
	return nil
}

// use passes each block to a function, once it has matched its hash. It stops at the first that is bad.
func (p *packRead) use(use func(place, []byte) error) error {
	if p.buffer != nil {
		defer buffers.Put(p.buffer)
	}
	if p.err != nil {
		return p.err
	}

	reader := newFrameReader(p.frames)
	for _, b := range p.places {
		data, err := reader.read(b.block)
		if err != nil {
			return unopened(p.name(), err)
		}
		if err := use(b, data); err != nil {
			return err
		}
	}
	return nil
}

// watchedReader tells the errors of its reader from those of what decodes it.
type watchedReader struct {
	io.Reader
	err error
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != io.EOF { // as in io.Reader; a wrapped one stems from a broken connection
		r.err = cmp.Or(r.err, err)
	}
	return n, err
}

// packRanges has parts of a decrypted pack, in order.
type packRanges []packRange

type packRange struct {
	offset, end int64
	data        []byte
}

// rangesOf returns those that hold sorted places, without their data.
func rangesOf(places []place) (ranges packRanges) {
	for _, p := range places {
		offset := int64(p.block.offset)
		end := offset + min(int64(p.length), 2*datacopy.BlockSize)
		if last := len(ranges) - 1; last >= 0 && offset <= ranges[last].end+joinedGap {
			ranges[last].end = max(ranges[last].end, end)
		} else {
			ranges = append(ranges, packRange{offset: offset, end: end})
		}
	}
	return ranges
}

// fill reads the data of all ranges.
func (ranges packRanges) fill(frames io.ReaderAt) error {
	var group errgroup.Group
	group.SetLimit(rangesAtOnce)
	for i := range ranges {
		r := &ranges[i]
		r.data = make([]byte, r.end-r.offset)
		group.Go(func() error {
			if n, err := frames.ReadAt(r.data, r.offset); n < len(r.data) {
				return err
			}
			return nil
		})
	}
	return group.Wait()
}

// ReadAt implements io.ReaderAt for bytes that lie in one range.
func (ranges packRanges) ReadAt(p []byte, offset int64) (int, error) {
	for _, r := range ranges {
		if r.offset <= offset && offset+int64(len(p)) <= r.end {
			return copy(p, r.data[offset-r.offset:]), nil
		}
	}
	return 0, io.ErrUnexpectedEOF
}

// loadPack reads a pack as it is stored.
func (r *Repository) loadPack(p pack, into *bytes.Buffer) error {
	f, err := r.objects.Get(p.name())
	if err != nil {
		return err
	}
	_, err = into.ReadFrom(io.LimitReader(f, 2*partSize))
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("read %s: %w", p.name(), err)
	}
	return nil
}

// frameReader decodes the blocks of a decrypted pack.
type frameReader struct {
	frames      io.ReaderAt
	frame, data []byte
}

func newFrameReader(frames io.ReaderAt) frameReader {
	const slack = 64 // with it, the decoder copies without checking each length (compress 1.20.5)
	return frameReader{frames, make([]byte, 2*datacopy.BlockSize), make([]byte, 0, datacopy.BlockSize+slack)}
}

// read returns a block that has matched its hash. It is valid until the next call.
func (r frameReader) read(b block) ([]byte, error) {
	n, err := r.frames.ReadAt(r.frame[:min(int(b.length), len(r.frame))], int64(b.offset))
	if n == 0 || n != int(b.length) {
		return nil, cmp.Or(err, io.ErrUnexpectedEOF)
	}

	data, err := blockDecoder().DecodeAll(r.frame[:n], r.data)
	if err == nil && datacopy.Sum(data) != b.hash {
		err = errors.New("a block does not match its hash")
	}
	return data, err
}

// storedFile reads ranges of a file as it is stored.
type storedFile struct {
	objects objects
	name    string

	mu  sync.Mutex
	err error // the first that says nothing about the content; read it once all calls have returned
}

func (f *storedFile) ReadAt(p []byte, offset int64) (n int, err error) {
	holder := f.objects
	if branch, ok := holder.(*branchFiles); ok {
		holder, err = branch.holder(f.name)
		if err != nil {
			return 0, err
		}
	}

	var from io.ReadCloser
	if b, ok := holder.(*bucket); ok {
		from, err = b.getFrom(f.name, offset, int64(len(p)))
	} else {
		from, err = holder.Get(f.name)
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
		f.mu.Lock()
		defer f.mu.Unlock()
		f.err = cmp.Or(f.err, err)
	}
	return n, err
}
