// Package archive keeps the write-ahead log of a cluster outside of its hosts: every segment that its leaders have
// completed, so that a recovery finds one history without a hole. What a deposed leader wrote beyond the point where
// the next one left its timeline may be stored too, and is never given back.
package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/node/model"
)

// Store keeps files by name. A name is FOLDER/FILE.
type Store interface {
	// Put stores a file whole and durably, or not at all. fs.ErrExist when there is one of that name.
	Put(name string, content io.Reader) error
	// Get is fs.ErrNotExist when there is none.
	Get(name string) (io.ReadCloser, error)
	// List are the files of a folder, sorted; for "" the folders.
	List(dir string) ([]string, error)
}

// Open is the end of a timeline that goes on.
const Open = ^model.LSN(0)

// Push stores a file of a server's log. One that is there with the same content is a success, whoever stored it;
// another one stays, and is an error (model.CodeRefused). What a recovery never asks for is not stored: the unfinished last
// segment of a timeline, which the next one begins with as well, could differ after a failover that lost data.
func Push(s Store, path string) error {
	file, err := parseName(filepath.Base(path))
	if err != nil || !file.segment && !file.history {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	err = s.Put(file.key(), io.MultiReader(f, checkAtEOF(func() error { return file.verify(f) })))
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	stored, err := s.Get(file.key())
	if err != nil {
		return err
	}
	defer func() { _ = stored.Close() }() // only read
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	same, err := sameContent(f, stored)
	if err == nil && !same {
		err = model.Errorf(model.CodeRefused, "the archive has another %s; it stays as it is", file.name).
			WithHint("name another folder in spec.pgctl.archive, and make a new base backup")
	}
	return err
}

// Newest is the history of the newest timeline in the store, with that timeline itself, which is Open: the log of the
// last leader that archived.
func Newest(s Store) (model.TimelineHistory, error) {
	dirs, err := s.List("")
	if err != nil {
		return nil, err
	}
	dirs = slices.DeleteFunc(dirs, func(name string) bool { return !timelineDirPattern.MatchString(name) })
	if len(dirs) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "there is no log in this archive")
	}
	newest := dirs[len(dirs)-1]
	var text []byte
	timeline := model.Timeline(parseHex(newest))
	if timeline > 1 {
		f, err := s.Get(newest + "/" + newest + ".history")
		if err != nil {
			return nil, err
		}
		text, err = io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
	}
	h, err := model.ParseHistory(string(text))
	return append(h, model.TimelineSwitch{Timeline: timeline, End: Open}), err
}

// Get writes a file of the log of a history (see Newest) to where a recovery wants it. fs.ErrNotExist when there is
// none: it is not of that history, or the log ends before it; what was written does not count then. Any other error
// means that a recovery which takes this for the end would lose rows.
func Get(s Store, h model.TimelineHistory, name string, to io.Writer) error {
	wanted, err := parseName(name)
	if err != nil {
		return fs.ErrNotExist
	}
	f, err := s.Get(wanted.key())
	switch {
	case errors.Is(err, fs.ErrNotExist) && wanted.history && wanted.timeline < h.Parent().Timeline:
		return nil // no leader archived under this number: empty, or a recovery would not look for those above it
	case errors.Is(err, fs.ErrNotExist) && !wanted.history:
		return missingSegmentError(s, h, wanted)
	case err != nil:
		return err
	}
	size, err := io.Copy(to, f)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if !wanted.history && !wanted.inHistory(h, size) {
		return fs.ErrNotExist
	}
	return nil
}

// missingSegmentError says whether the log goes on behind a segment that is not there.
func missingSegmentError(s Store, h model.TimelineHistory, wanted walFile) error {
	size, later := int64(0), wanted.timeline != h.Parent().Timeline
	for _, t := range h {
		names, err := s.List(fmt.Sprintf("%08X", uint32(t.Timeline)))
		if err != nil {
			return err
		}
		for _, name := range names {
			f, err := parseName(name)
			if err != nil || !f.segment {
				continue
			}
			if size == 0 {
				if size, err = segmentSize(s, f); err != nil {
					return err
				}
			}
			later = later || f.timeline == wanted.timeline && name > wanted.name
		}
	}
	if size == 0 || !later || !wanted.inHistory(h, size) {
		return fs.ErrNotExist
	}
	return model.Errorf(model.CodeNotFound, "the archive has a hole: %s is missing, and the log goes on behind it", wanted.name)
}

// checkAtEOF is the end of what is read, or an error instead.
type checkAtEOF func() error

// Read has nothing.
func (a checkAtEOF) Read([]byte) (int, error) {
	if err := a(); err != nil {
		return 0, err
	}
	return 0, io.EOF
}

func sameContent(a, b io.Reader) (bool, error) {
	left, right := make([]byte, 1<<16), make([]byte, 1<<16)
	for {
		n, err := io.ReadFull(a, left)
		m, errB := io.ReadFull(b, right)
		isEOF := func(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }
		same := bytes.Equal(left[:n], right[:m])
		switch {
		case err != nil && !isEOF(err):
			return false, err
		case errB != nil && !isEOF(errB):
			return false, errB
		case err != nil || !same:
			return same, nil
		}
	}
}
