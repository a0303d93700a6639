package repository

import (
	"bytes"
	"io"
	"sync"
)

// segmentBuffers holds *bytes.Buffer for plain WAL segments, which may be far larger than other files.
var segmentBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// Segment is what Repository.Get returns for a WAL segment.
type Segment struct {
	*bytes.Reader
	// Compressed is the input of DecompressSegment. It is not encrypted, and is valid until Close.
	Compressed []byte

	plain, opened *bytes.Buffer
}

func (r *Repository) openSegment(name string, stored []byte) (io.ReadCloser, error) {
	opened := newBuffer()
	compressed, err := r.decrypt(name, stored, opened)
	if err != nil {
		return nil, err
	}
	if opened.Len() == 0 { // the caller reuses stored
		opened.Write(compressed)
	}

	s, err := DecompressSegment(name, opened.Bytes())
	if err != nil {
		return nil, err
	}
	s.opened = opened
	return s, nil
}

// DecompressSegment returns the content of the file name again. It fails like archive.Damaged.
func DecompressSegment(name string, compressed []byte) (*Segment, error) {
	room := segmentBuffers.Get().(*bytes.Buffer)
	room.Reset()
	plain, err := decompress(name, compressed, room.AvailableBuffer())
	if err != nil {
		return nil, err
	}
	return &Segment{Reader: bytes.NewReader(plain), Compressed: compressed, plain: bytes.NewBuffer(plain)}, nil
}

// Close implements io.Closer.
func (s *Segment) Close() error {
	if s.plain != nil {
		segmentBuffers.Put(s.plain)
	}
	if s.opened != nil {
		buffers.Put(s.opened)
	}
	*s = Segment{Reader: bytes.NewReader(nil)}
	return nil
}
