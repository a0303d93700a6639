// Package archive implements a cluster's WAL archive. It stores every segment completed by the cluster's
// primaries, so that recovery finds one history without gaps. WAL that a demoted primary wrote past a
// timeline switch may be stored too, but is never restored.
package archive

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Store holds archived files. Names have the form DIRECTORY/FILE.
type Store interface {
	// Put stores a file atomically and durably. It returns fs.ErrExist if the name is taken.
	Put(name string, content io.Reader) error
	// Replace is like Put, but overwrites a file. Readers get either version whole.
	Replace(name string, content io.Reader) error
	// Get opens a file. It returns fs.ErrNotExist if there is none.
	Get(name string) (io.ReadCloser, error)
	// List returns the sorted file names in dir, or the directory names if dir is empty.
	List(dir string) ([]string, error)
}

// ErrNotEncrypted is what Store.Get returns if the store has a key, and refuses a file that has none.
var ErrNotEncrypted = errors.New("is not encrypted, so nothing proves that this cluster wrote it")

// OpenEnded is the end LSN of a timeline that is still being written.
const OpenEnded = ^model.LSN(0)

// Push archives the WAL file at path. If the name is already archived, Push succeeds when the contents match,
// and otherwise returns model.CodeRefused without overwriting it. If the archived file is damaged or not under
// a present key, Push succeeds only for a file that the cluster must have archived itself; see isSettled. It then
// replaces a damaged file.
//
// Push skips .partial and .backup files. Recovery never requests them, and two .partial files of the same
// name can differ after a failover with data loss.
func Push(s Store, path string) error {
	var err error
	if pair, ok := s.(*Pair); ok {
		err = pair.push(path)
	} else {
		err = push(s, path)
	}
	if errors.Is(err, errDiffers) {
		return errOtherContents(filepath.Base(path))
	}
	return err
}

func errOtherContents(name string) error {
	return model.Errorf(model.CodeRefused, "%s %w", name, errDiffers).WithReasons(model.ErrSecondWriter).
		WithHint("another copy of the cluster has written it; see pgctl explain guides/virtual-machines")
}

func push(s Store, path string) error {
	file := wal.ParseName(filepath.Base(path))
	if file.Kind == wal.OtherFile {
		return model.Errorf(model.CodeInvalid, "%q is not a WAL file name", file.Name)
	}
	if file.Kind != wal.Segment && file.Kind != wal.History {
		return nil
	}

	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return err
	}

	content := func() io.Reader {
		whole := io.NewSectionReader(f, 0, info.Size())
		return sizedReader{io.MultiReader(whole, checkAtEOF(func() error { return verify(file, f) })), f, info.Size()}
	}
	if err := s.Put(Key(file.Name), content()); !errors.Is(err, fs.ErrExist) {
		return err
	}

	// The name is taken, which is harmless if it holds the same WAL.
	stored, err := readArchived(s, file)
	isDamaged := errors.Is(err, model.ErrDamaged)
	// A later backup needs every history, so a history from before the key must be equal; see Repository.Put.
	lacksKey := errors.Is(err, model.ErrEncryptionKey) || (errors.Is(err, ErrNotEncrypted) && file.Kind == wal.Segment)
	if (isDamaged || lacksKey) && isSettled(path) {
		if info.Size() == 0 || !isDamaged { // an empty history is a placeholder; see Get
			return nil
		}
		return replaceDamaged(s, file, content())
	}
	if err != nil {
		return err
	}

	own, err := io.ReadAll(content())
	if err == nil && !bytes.Equal(stored, own) && (file.Kind == wal.History || !sameUpToSwitch(stored, own)) {
		return errDiffers
	}
	return err
}

// replaceDamaged leaves the file as it is if the store forbids overwriting. The checks of the repository then report
// the gap, and later WAL does not wait behind it.
func replaceDamaged(s Store, f wal.File, content io.Reader) error {
	if err := s.Replace(Key(f.Name), content); !errors.Is(err, model.ErrAccessDenied) {
		return err
	}
	return nil
}

// readArchived returns the content of an archived file. It fails like Store.Get, and like Damaged if the name of a
// segment holds anything but the WAL at its position.
func readArchived(s Store, f wal.File) ([]byte, error) {
	file, err := s.Get(Key(f.Name))
	if err != nil {
		return nil, err
	}

	data, err := io.ReadAll(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	if verify(f, bytes.NewReader(data)) != nil {
		return nil, Damaged(Key(f.Name), "it does not hold the WAL that its name stands for")
	}
	return data, nil
}

// LatestHistory returns the history of the highest timeline in s, followed by that timeline itself with End
// set to OpenEnded. It returns model.CodeNotFound if the archive is empty.
func LatestHistory(s Store) (model.TimelineHistory, error) {
	dirs, err := s.List("")
	if err != nil {
		return nil, err
	}

	for _, dir := range slices.Backward(dirs) {
		timeline, ok := wal.ParseTimeline(dir)
		if !ok {
			continue
		}
		if h, err := HistoryOf(s, timeline); !errors.Is(err, fs.ErrNotExist) {
			return h, err
		}

		// A Put that has failed or is still running leaves an empty directory, which is no timeline yet.
		names, err := s.List(dir)
		if err != nil {
			return nil, err
		}
		if len(names) > 0 {
			return HistoryOf(s, timeline) // it may have arrived meanwhile
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "the archive contains no WAL")
}

// HistoryOf is like LatestHistory for a given timeline. It returns fs.ErrNotExist if the timeline's history file is not
// archived.
func HistoryOf(s Store, timeline model.Timeline) (model.TimelineHistory, error) {
	var text []byte
	if timeline > 1 {
		f, err := s.Get(Key(wal.HistoryName(timeline)))
		if err != nil {
			return nil, err
		}
		text, err = untrusted.ReadAll(f, untrusted.MaxFile)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
	}

	h, err := model.ParseHistory(string(text))
	return append(h, model.TimelineSwitch{Timeline: timeline, End: OpenEnded}), err
}

// Get restores the named WAL file of history h (see LatestHistory). It returns fs.ErrNotExist if the file is
// not part of h or lies past the end of the archived WAL; the caller must then discard the output. Any other
// error must abort recovery, because treating it as the end of WAL would lose data.
func Get(s Store, h model.TimelineHistory, name string, to io.Writer) error {
	wanted := wal.ParseName(name)
	if wanted.Kind == wal.OtherFile {
		return fs.ErrNotExist
	}

	f, err := s.Get(Key(wanted.Name))
	isEarlierHistory := wanted.Kind == wal.History && wanted.Timeline < h.Parent().Timeline
	switch {
	case isEarlierHistory && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, model.ErrEncryptionKey)):
		return nil // an empty file makes recovery go on to the latest history, which has all that it needs
	case errors.Is(err, fs.ErrNotExist) && wanted.Kind != wal.History:
		return missingSegmentError(s, h, wanted)
	case err != nil:
		return err
	}

	size, err := io.Copy(to, f)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}

	if wanted.Kind != wal.History && !inHistory(wanted, h, size) {
		return fs.ErrNotExist
	}
	return nil
}

// missingSegmentError returns model.CodeNotFound if the absent segment is a gap in h, and fs.ErrNotExist
// otherwise.
func missingSegmentError(s Store, h model.TimelineHistory, wanted wal.File) error {
	size := int64(0)
	later := wanted.Timeline != h.Parent().Timeline
	for _, t := range slices.Backward(h) { // the oldest segments may have outlasted their key
		names, err := s.List(wal.TimelineName(t.Timeline))
		if err != nil {
			return err
		}
		for _, name := range slices.Backward(names) {
			f := wal.ParseName(name)
			if f.Kind != wal.Segment {
				continue
			}

			if size == 0 {
				size, err = segmentSize(s, f)
				if err != nil {
					return err
				}
			}
			later = later || (f.Timeline == wanted.Timeline && f.After(wanted))
		}
	}

	if size == 0 || !later || !inHistory(wanted, h, size) {
		return fs.ErrNotExist
	}
	return model.Errorf(model.CodeNotFound, "gap in the WAL archive: %s is missing but later WAL exists", wanted.Name)
}

// sizedReader tells a Store how much it will read, and lets it look at that beforehand.
type sizedReader struct {
	io.Reader
	io.ReaderAt
	size int64
}

func (r sizedReader) Size() int64 { return r.size }

// checkAtEOF is an empty io.Reader that runs a check before it reports io.EOF.
type checkAtEOF func() error

// Read implements io.Reader.
func (a checkAtEOF) Read([]byte) (int, error) {
	if err := a(); err != nil {
		return 0, err
	}
	return 0, io.EOF
}
