// Package history stores streams of timestamped records in a directory of bounded age and size.
//
// A stream is a subdirectory of segments. Records are appended to the open segment, START.open, with one write each,
// so they survive a crash of the process. They are not synced: a power failure loses what the kernel has not written
// yet. A full segment is compressed to START-END.sealed. Times are milliseconds since the Unix epoch.
//
// Segments are independent and checksummed, so damage to one file loses only that segment.
package history

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/durable"
)

// A segment is sealed when it reaches any of these limits, which bound the cost of reading one moment.
const (
	maxSegmentRecords = 300
	maxSegmentSize    = 4 << 20
	maxSegmentSpan    = int64(time.Hour / time.Millisecond)
)

// blockSize is the unit in which file systems usually allocate space.
const blockSize = 4096

// A Record is one entry of a stream.
type Record struct {
	Time    int64
	Summary []int64 // can be read for a long period without decompressing Detail
	Detail  []byte  // may refer to earlier records of the same segment
}

// IsGap reports whether r stands for records that were lost to damage. Writers must therefore set Summary.
func (r Record) IsGap() bool { return len(r.Summary) == 0 }

// segment describes one file.
type segment struct {
	start, end int64
	open       bool
	size       int64 // bytes; known only to the Writer, like records
	records    int
}

func (s segment) name() string {
	if s.open {
		return fmt.Sprintf("%d.open", s.start)
	}
	return fmt.Sprintf("%d-%d.sealed", s.start, s.end)
}

func (s segment) allocated() int64 { return (s.size + blockSize - 1) / blockSize * blockSize }

// listSegments returns the segments in dir, oldest first. It ignores other files.
func listSegments(dir string) ([]segment, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	var segments []segment
	for _, entry := range entries {
		span, kind, _ := strings.Cut(entry.Name(), ".")
		start, end, _ := strings.Cut(span, "-")
		s := segment{open: kind == "open"}
		s.start, _ = strconv.ParseInt(start, 10, 64) // the comparison below rejects what does not parse
		s.end, _ = strconv.ParseInt(cmp.Or(end, start), 10, 64)
		if s.name() == entry.Name() && entry.Type().IsRegular() {
			segments = append(segments, s)
		}
	}
	slices.SortStableFunc(segments, func(a, b segment) int { return cmp.Compare(a.start, b.start) })
	return segments, err
}

// Writer appends to the streams in a directory. It is not safe for concurrent use, but any number of readers may
// work beside it.
type Writer struct {
	dir     string
	streams map[string]*stream
}

type stream struct {
	dir       string
	segments  []segment // oldest first
	size      int64     // allocated by segments
	appending bool      // the last segment is open and intact
}

// NewWriter creates dir if necessary and indexes the segments in it. It fails if dir cannot be created, or if it or a
// stream cannot be listed. It reads no segment, so damage is no error.
func NewWriter(dir string) (*Writer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	w := &Writer{dir: dir, streams: map[string]*stream{}}
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		s := &stream{dir: filepath.Join(dir, entry.Name())}
		s.segments, err = listSegments(s.dir)
		if err != nil {
			return nil, err
		}
		for i := range s.segments {
			if info, err := os.Stat(filepath.Join(s.dir, s.segments[i].name())); err == nil {
				s.resize(i, info.Size())
			}
		}
		w.streams[entry.Name()] = s
	}
	return w, nil
}

// Append adds a record to the stream with the given name, which must be valid as a file name. It calls detail for the
// record's Detail; first tells whether the record begins a segment. After an error, the next record begins one.
func (w *Writer) Append(name string, at int64, summary []int64, detail func(first bool) []byte) error {
	s := w.streams[name]
	if s == nil {
		s = &stream{dir: filepath.Join(w.dir, name)}
		w.streams[name] = s
	}

	first := !s.hasRoom(at)
	flags := os.O_WRONLY | os.O_APPEND
	s.appending = false
	if first {
		if err := errors.Join(s.sealAll(), os.MkdirAll(s.dir, 0o700)); err != nil {
			return err
		}
		flags |= os.O_CREATE | os.O_EXCL
	}

	path := filepath.Join(s.dir, segment{start: at, open: true}.name())
	if !first {
		path = filepath.Join(s.dir, s.segments[len(s.segments)-1].name())
	}
	file, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return err
	}
	if first {
		s.segments = append(s.segments, segment{start: at, open: true})
	}
	n, err := file.Write(encodeOpen(Record{Time: at, Summary: summary, Detail: detail(first)}))
	err = errors.Join(err, file.Close())

	last := len(s.segments) - 1
	s.resize(last, s.segments[last].size+int64(n))
	s.segments[last].end = at
	s.segments[last].records++
	s.appending = err == nil
	return err
}

// hasRoom reports whether a record with the given time belongs in the last segment. It does not if the clock was set
// back, because the records of a segment are ordered.
func (s *stream) hasRoom(at int64) bool {
	if !s.appending {
		return false
	}
	last := s.segments[len(s.segments)-1]
	return at > last.end && at-last.start < maxSegmentSpan && last.records < maxSegmentRecords &&
		last.size < maxSegmentSize
}

func (s *stream) resize(i int, size int64) {
	s.size -= s.segments[i].allocated()
	s.segments[i].size = size
	s.size += s.segments[i].allocated()
}

// sealAll compresses the open segments. One that has no readable record is removed.
func (s *stream) sealAll() error {
	for i, open := range slices.Backward(s.segments) {
		if !open.open {
			continue
		}
		records, _ := readSegment(s.dir, open, All)
		if len(records) == 0 {
			if err := s.remove(i); err != nil {
				return err
			}
			continue
		}

		sealed := segment{start: open.start, end: records[len(records)-1].Time}
		data := encodeSealed(records)
		options := durable.Options{TempSuffix: ".tmp"} // the attempt after a crash reuses the name
		if err := options.WriteFile(filepath.Join(s.dir, sealed.name()), data); err != nil {
			return err
		}

		s.resize(i, int64(len(data)))
		sealed.size = int64(len(data))
		s.segments[i] = sealed
		if err := os.Remove(filepath.Join(s.dir, open.name())); err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) remove(i int) error {
	err := os.Remove(filepath.Join(s.dir, s.segments[i].name()))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.resize(i, 0)
	s.segments = slices.Delete(s.segments, i, i+1)
	s.appending = s.appending && i < len(s.segments)
	return nil
}

// Trim removes the segments that end before the given time. While the rest occupies more than size bytes, it removes
// the oldest segment of the largest stream, so that a busy stream cannot displace the others. It stops with the error
// of the first file that it cannot remove, which the next call tries again.
func (w *Writer) Trim(before, size int64) error {
	var total int64
	for name, s := range w.streams {
		for len(s.segments) > 0 && s.segments[0].end < before {
			if err := s.remove(0); err != nil {
				return err
			}
		}
		total += s.size
		if len(s.segments) == 0 {
			_ = os.Remove(s.dir) // fails if it holds foreign files, which must stay
			delete(w.streams, name)
		}
	}

	for total > size {
		largest := &stream{}
		for _, s := range w.streams {
			if s.size > largest.size {
				largest = s
			}
		}
		total -= largest.segments[0].allocated()
		if err := largest.remove(0); err != nil {
			return err
		}
	}
	return nil
}

// EndSegment makes the next record of a stream begin a segment.
func (w *Writer) EndSegment(name string) {
	if s := w.streams[name]; s != nil {
		s.appending = false
	}
}
