package restore

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
)

const (
	// segmentsAhead and bytesAhead limit what is fetched at once from a near repository.
	segmentsAhead = 16
	bytesAhead    = 48 << 20

	keptSuffix = ".zst"
	partSuffix = ".part" // of a file that is being written
)

// spool is a directory with the WAL of an attempt. The verification leaves the segments there, compressed, as far as
// they have room. From there, or else from the repository, they are provided just ahead of the replay; see feeder.
//
// It only saves time: restore_command fetches a segment that the spool lacks, and reports why that fails. It is safe
// for concurrent use, and a nil one holds nothing.
type spool struct {
	dir string

	mu     sync.Mutex
	closed bool
}

// newSpool removes what an earlier job has left in dir.
func newSpool(dir string) *spool {
	if os.RemoveAll(dir) != nil {
		return nil // the extraction reports that
	}
	return &spool{dir: dir}
}

// close removes the directory. It does not wait for fetches, which the repository may hold up for long.
func (s *spool) close() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return os.RemoveAll(s.dir)
}

// change calls do unless the spool is closed, since the directory may then belong to another attempt.
func (s *spool) change(do func() error) error {
	if s == nil {
		return fs.ErrClosed
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return fs.ErrClosed
	}
	return do()
}

// create begins a file, which has partSuffix until finish is called with the result of writing it.
func (s *spool) create(name string) (f *os.File, finish func(error), err error) {
	err = s.change(func() (err error) {
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return err
		}
		f, err = os.OpenFile(filepath.Join(s.dir, name+partSuffix), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})

	return f, func(failure error) {
		failure = errors.Join(failure, f.Close())
		_ = s.change(func() error { // a disk that refuses the removal fails the recovery anyway
			if failure == nil && os.Rename(f.Name(), filepath.Join(s.dir, name)) == nil {
				return nil
			}
			return os.Remove(f.Name())
		})
	}, err
}

func (s *spool) remove(name string) {
	_ = s.change(func() error { return os.Remove(filepath.Join(s.dir, name)) }) // it may not have arrived
}

// keep stores a segment that has been fetched, if room has its bytes left.
func (s *spool) keep(name string, fetched io.Reader, room *atomic.Int64) {
	segment, ok := fetched.(*repository.Segment)
	if !ok || room.Add(-int64(len(segment.Compressed))) < 0 {
		return
	}
	if f, finish, err := s.create(name + keptSuffix); err == nil {
		_, err = f.Write(segment.Compressed)
		finish(err)
	}
}

// take is like store.Get, but takes the segment out of the spool if it was kept.
func (s *spool) take(store archive.Store, key string) (io.ReadCloser, error) {
	if s == nil {
		return store.Get(key)
	}

	name := path.Base(key) + keptSuffix
	if compressed, err := os.ReadFile(filepath.Join(s.dir, name)); err == nil {
		s.remove(name)
		if segment, err := repository.DecompressSegment(key, compressed); err == nil {
			return segment, nil
		}
	}
	return store.Get(key)
}

// window returns how far ahead the segments of a route are fetched.
func (r route) window() model.LSN {
	segments := min(max(bytesAhead/r.wal.SegmentSize, 1), segmentsAhead) * int64(r.from.Repository.Spread())
	return model.LSN(segments * r.wal.SegmentSize)
}

// fetch is a call of archive.Store.Get in the background. Its results are valid after Wait.
type fetch struct {
	sync.WaitGroup
	file io.ReadCloser
	err  error
}

// reader returns a Get for verifying the segments of r between two LSNs, in order. It fetches ahead, and keeps up to
// room bytes in the spool.
func (s *spool) reader(r route, from, to model.LSN, room int64) func(key string) (io.ReadCloser, error) {
	w := r.wal
	window := r.window()
	size := model.LSN(w.SegmentSize)
	next := from - from%size
	fetches := map[model.LSN]*fetch{}
	var left atomic.Int64
	left.Store(room)

	start := func(at model.LSN) {
		f := &fetch{}
		fetches[at] = f
		f.Go(func() {
			f.file, f.err = w.Store.Get(w.Key(at))
			s.keep(w.Segment(at), f.file, &left)
		})
	}

	return func(key string) (io.ReadCloser, error) {
		if key != w.Key(next) || next >= to {
			return w.Store.Get(key)
		}
		for at := next; at < min(to, next+window); at += size {
			if fetches[at] == nil {
				start(at)
			}
		}

		f := fetches[next]
		delete(fetches, next)
		next += size
		f.Wait()
		if errors.Is(f.err, fs.ErrNotExist) { // it may have arrived since
			return w.Store.Get(key)
		}
		return f.file, f.err
	}
}
