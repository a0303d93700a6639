package logs

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/system/userfs"
)

const headSize = 1024

// A position is a place in a log. Rotation moves the beginning of the log to the file NAME.1, so a position names its
// file by the checksum of the first bytes, which contain time stamps.
type position struct {
	Head   uint32 `json:"head"` // CRC-32 of the first min(Offset, headSize) bytes
	Offset int64  `json:"offset"`
}

// segment is one file of a log, as it was when opened. The zero value stands for a missing file.
type segment struct {
	file *os.File
	size int64
	head []byte // the first headSize bytes, or all
}

func openSegment(files userfs.Files, path string) (segment, error) {
	file, err := files.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return segment{}, nil
	}
	if err != nil {
		return segment{}, err
	}

	s := segment{file: file}
	// The head is read first, so that a rotation before the size is read also counts as a change.
	s.head, err = s.readHead()
	if err != nil {
		return segment{}, errors.Join(err, file.Close())
	}
	s.size, err = file.Seek(0, io.SeekEnd)
	if err != nil {
		return segment{}, errors.Join(err, file.Close())
	}
	if len(s.head) < headSize {
		s.size = int64(len(s.head))
	}
	return s, nil
}

func (s segment) readHead() ([]byte, error) {
	return untrusted.ReadPrefix(io.NewSectionReader(s.file, 0, headSize), headSize)
}

func (s segment) positionAt(offset int64) position {
	return position{Head: crc32.ChecksumIEEE(s.head[:min(offset, int64(len(s.head)))]), Offset: offset}
}

func (s segment) close() {
	if s.file != nil {
		_ = s.file.Close() // read-only
	}
}

// logFile reads the rotated and the current file of a log as one.
type logFile struct{ rotated, current segment }

func openLog(files userfs.Files, path string) (*logFile, error) {
	current, err := openSegment(files, path)
	if err != nil {
		return nil, err
	}
	rotated, err := openSegment(files, path+".1")
	if err != nil {
		current.close()
		return nil, err
	}

	if bytes.HasPrefix(current.head, rotated.head) { // a rotation has copied the log, but not shortened it yet
		rotated.close()
		rotated = segment{}
	}
	return &logFile{rotated, current}, nil
}

func (f *logFile) close() {
	f.rotated.close()
	f.current.close()
}

func (f *logFile) size() int64 { return f.rotated.size + f.current.size }

// wasRotated reports whether the log was shortened after it was opened, which invalidates what has been read.
func (f *logFile) wasRotated() bool {
	if f.current.file == nil {
		return false
	}
	head, err := f.current.readHead()
	return err != nil || !bytes.HasPrefix(head, f.current.head)
}

func (f *logFile) ReadAt(p []byte, offset int64) (n int, err error) {
	if rest := f.rotated.size - offset; rest > 0 {
		n, err = f.rotated.file.ReadAt(p[:min(rest, int64(len(p)))], offset)
		if err != nil || n == len(p) {
			return n, err
		}
	}

	if f.current.file == nil {
		return n, io.EOF
	}
	m, err := f.current.file.ReadAt(p[n:], offset+int64(n)-f.rotated.size)
	return n + m, err
}

func (f *logFile) positionAt(offset int64) position {
	if offset > f.rotated.size {
		return f.current.positionAt(offset - f.rotated.size)
	}
	return f.rotated.positionAt(offset)
}

// offsetOf returns the offset of p, or 0 and false if its file is gone. The zero position is the beginning.
func (f *logFile) offsetOf(p position) (int64, bool) {
	switch {
	case p.Offset <= 0:
		return 0, true
	case p.Offset <= f.size() && p == f.rotated.positionAt(p.Offset):
		return p.Offset, true
	case p.Offset <= f.current.size && p == f.current.positionAt(p.Offset):
		return f.rotated.size + p.Offset, true
	}
	return 0, false
}
