package datacopy

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/pgctl/pgctl/postgres/pgdata"
)

// chunks holds buffers of chunkSize. Go aligns allocations of this size to a page, as O_DIRECT requires.
var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// Limiter limits a rate of bytes. A nil one does not. It is safe for concurrent use.
type Limiter rate.Limiter

// NewLimiter returns a limiter, or nil if bytesPerSecond is 0.
func NewLimiter(bytesPerSecond float64) *Limiter {
	if bytesPerSecond <= 0 {
		return nil
	}
	return (*Limiter)(rate.NewLimiter(rate.Limit(bytesPerSecond), chunkSize))
}

// Wait waits until n bytes may pass. It fails if ctx ends first, and at once if its deadline is too near.
func (l *Limiter) Wait(ctx context.Context, n int) error {
	for ; l != nil && n > 0; n -= chunkSize {
		if err := (*rate.Limiter)(l).WaitN(ctx, min(n, chunkSize)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Reader reads a data directory on this host. It is safe for concurrent use.
type Reader struct {
	Dir      string
	Limiter  *Limiter
	Verifier *Verifier
	// Uncached reads the disk instead of the page cache where the file system can, and leaves the cache as it is.
	Uncached bool
}

// Read passes the content of an extent to use, in pieces that are whole blocks except at the end of the file, and
// that are valid until use returns. It returns the extent with the size that it had, or false if the file is gone. It
// stops at the first error of the file, the Limiter or use, and returns that. An invalid page is no error; see Damage.
func (r *Reader) Read(ctx context.Context, e Extent, use func(data []byte) error) (_ Extent, found bool, _ error) {
	return r.ReadExcept(ctx, e, nil, func(_ int64, data []byte) error { return use(data) })
}

// ReadExcept is like Read, but leaves out each block of the extent for which skip is true, and gives use the offset in
// the file. Such blocks count toward the size even if the file has lost them meanwhile.
func (r *Reader) ReadExcept(
	ctx context.Context, e Extent, skip []bool, use func(offset int64, data []byte) error,
) (_ Extent, found bool, _ error) {
	if e.Dir {
		return e, true, nil
	}

	f, err := r.open(e.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return e, false, nil
	}
	if err != nil {
		return e, false, err
	}
	defer func() { _ = f.Close() }() // read-only

	buffer := chunks.Get().(*[chunkSize]byte)
	defer chunks.Put(buffer)

	spans := e.spans(skip)
	scattered := slices.Contains(skip, true)
	for i, s := range spans {
		if scattered && i%prefetchedSpans == 0 {
			prefetch(f, spans[i:min(i+prefetchedSpans, len(spans))])
		}

		n, err := readAt(f, buffer[:s.size], s.offset)
		r.Verifier.Check(e.Path, s.offset, buffer[:n])
		if err == nil {
			err = errors.Join(r.Limiter.Wait(ctx, n), use(s.offset, buffer[:n]))
		}
		if err != nil || int64(n) < s.size {
			e.Size = s.offset + int64(n) - e.Offset
			return e, true, err
		}
	}

	e.Size = e.readLimit() - e.Offset
	return e, true, nil
}

// span is the range of a file for one read, in bytes.
type span struct{ offset, size int64 }

// spans returns what is read of e, apart from the blocks to skip.
func (e Extent) spans(skip []bool) (all []span) {
	for at := e.Offset; at < e.readLimit(); at += BlockSize {
		block := int((at - e.Offset) / BlockSize)
		switch last := len(all) - 1; {
		case block < len(skip) && skip[block]:
		case last >= 0 && all[last].offset+all[last].size == at && all[last].size < chunkSize:
			all[last].size += BlockSize
		default:
			all = append(all, span{at, BlockSize})
		}
	}
	return all
}

// prefetchedSpans is how many reads of scattered blocks the disk gets at once.
const prefetchedSpans = 16

// prefetch has the kernel read spans and nothing else. Its own readahead would fetch all of a file for a third of it.
func prefetch(f *os.File, spans []span) {
	fd := int(f.Fd())
	_ = unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM) // advice only saves time
	for _, s := range spans {
		_ = unix.Fadvise(fd, s.offset, s.size, unix.FADV_WILLNEED)
	}
}

func (r *Reader) open(name string) (*os.File, error) {
	name = filepath.Join(r.Dir, name)
	if r.Uncached {
		if f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_DIRECT, 0); !errors.Is(err, syscall.EINVAL) {
			return f, err
		}
	}
	return os.Open(name)
}

// readAt fills buffer unless the file ends first. With O_DIRECT, a read from an end that is not aligned may fail.
func readAt(f *os.File, buffer []byte, offset int64) (int, error) {
	n, err := f.ReadAt(buffer, offset)
	if errors.Is(err, io.EOF) || (n > 0 && errors.Is(err, syscall.EINVAL)) {
		err = nil
	}
	return n, err
}

// Damage returns the result of [Verifier.Confirm] for what has been read. It fails if ctx ends, or if a file that still
// exists cannot be read again.
func (r *Reader) Damage(ctx context.Context) (string, error) {
	buffer := chunks.Get().(*[chunkSize]byte)
	defer chunks.Put(buffer)

	return r.Verifier.Confirm(ctx, func(name string, offset int64) ([]byte, error) {
		return r.readPage(name, offset, buffer)
	})
}

// readPage returns a page in buffer, or less if it does not exist.
func (r *Reader) readPage(name string, offset int64, buffer *[chunkSize]byte) ([]byte, error) {
	f, err := r.open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	n, err := readAt(f, buffer[:pgdata.PageSize], offset)
	return buffer[:n], errors.Join(err, f.Close())
}

// ReadAvailable returns the content of e in the data directory dir, as far as it can be read. It verifies nothing.
func (e Extent) ReadAvailable(dir string) []byte {
	f, err := os.Open(filepath.Join(dir, e.Path))
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // read-only

	data := make([]byte, e.Size)
	n, _ := f.ReadAt(data, e.Offset)
	return data[:n]
}
