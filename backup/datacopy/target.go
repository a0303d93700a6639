package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/reserve"
)

// SpoolDir is the directory in which a restore keeps WAL until its replay. It belongs to no copy.
const SpoolDir = "pgctl_spool"

// Target is a directory that becomes a copy. It may hold anything at first, and must be used by nothing else. Call
// Prepare, then Hashes and a [Writer] for each extent from any goroutine, and then Finish.
type Target struct {
	Dir string
	// Link returns the directory to which a directory of the copy is to link, or "". That one is emptied likewise.
	Link func(Extent) string
	// Seed is another data directory, or "". What Dir lacks is first taken from there, by reflink where the file system
	// can, so that only the differences need fetching. It is not changed. PostgreSQL may be running in it, since
	// only what has arrived in Dir is hashed.
	Seed string
	// UsesUpSeed means that nothing else needs Seed. Prepare then moves its files into Dir instead, so that only the
	// differences are written, and leaves no data directory behind.
	UsesUpSeed bool
	// HasSpool means that SpoolDir is being filled, and must be left alone.
	HasSpool bool
	// Scratch means that the copy will never be synced, so it had best stay in the page cache.
	Scratch bool

	files  []Extent
	have   map[string]int64  // the sizes of the files that Dir had
	seeded map[string]string // the directories of tablespaces in Seed, by their paths in the copy

	mu   sync.Mutex
	ends map[string]int64 // of the files that did not end as listed; -1 if they have vanished
}

// Prepare creates the directories among files, which are sorted by path, and removes all that is not among them. It
// returns the bytes that Dir and the target of each link lack, and cannot share with Seed. It returns CodeRefused for a
// path outside the data directory or a directory of Seed, and CodeUnavailable if it cannot create a link or its target.
// It may be called again after a failure.
func (t *Target) Prepare(files []Extent) (missing reserve.Need, err error) {
	t.files = files
	t.have = map[string]int64{}
	t.seeded = map[string]string{}
	t.ends = map[string]int64{}
	if err := t.prepareDir(Extent{Path: "."}); err != nil {
		return nil, err
	}

	for _, e := range files {
		if !filepath.IsLocal(e.Path) {
			return nil, model.Errorf(model.CodeRefused, "%.100q is outside the data directory", e.Path)
		}
		if !e.Dir {
			continue
		}
		if err := t.prepareDir(e); err != nil {
			return nil, err
		}
	}

	if t.UsesUpSeed && t.Seed != "" {
		if err := t.useUpSeed(); err != nil {
			return nil, fmt.Errorf("take over the files in %s: %w", t.Seed, err)
		}
	}
	return t.missing(), nil
}

// missing returns the result of Prepare.
func (t *Target) missing() reserve.Need {
	type root struct {
		dir    string
		shared bool // with Seed
	}
	newRoot := func(name, dir string) root {
		return root{dir: dir, shared: t.Seed != "" && CanShare(filepath.Join(t.Seed, name), dir)}
	}

	need := reserve.Need{}
	top := newRoot(".", t.Dir)
	roots := map[string]root{} // by the paths of directories
	for _, e := range t.files {
		in := cmp.Or(roots[path.Dir(e.Path)], top)
		switch {
		case e.Dir && t.Link(e) != "":
			roots[e.Path] = newRoot(e.Path, t.Link(e))
		case e.Dir:
			roots[e.Path] = in
		case in.shared:
			need[in.dir] += max(e.Size-max(t.have[e.Path], t.seedSize(e.Path)), 0)
		default:
			need[in.dir] += max(e.Size-t.have[e.Path], 0)
		}
	}
	return need
}

// isSeed reports whether dir is the directory that Seed has under a name.
func (t *Target) isSeed(name, dir string) bool {
	if t.Seed == "" {
		return false
	}
	theirs, seedErr := os.Stat(filepath.Join(t.Seed, name))
	ours, err := os.Stat(dir)
	return seedErr == nil && err == nil && os.SameFile(theirs, ours)
}

func (t *Target) prepareDir(dir Extent) error {
	name := filepath.Join(t.Dir, dir.Path)
	if place := cmp.Or(t.Link(dir), name); t.isSeed(dir.Path, place) {
		return model.Errorf(model.CodeRefused, "%s belongs to the data directory %s", place, t.Seed)
	}

	if outside := t.Link(dir); outside != "" {
		// The link comes first, since a cleanup finds the directory by it.
		err := errors.Join(os.RemoveAll(name), os.Symlink(outside, name), os.MkdirAll(outside, 0o700))
		if err != nil {
			return model.Errorf(model.CodeUnavailable, "cannot prepare a tablespace: %w", err).
				WithHint("create %s on this host, owned by the cluster's user", filepath.Dir(outside))
		}
	} else if err := os.Mkdir(name, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	if pgdata.IsTablespace(path.Dir(dir.Path)) && t.Seed != "" { // its name changes with the major version
		found, _ := filepath.Glob(filepath.Join(t.Seed, path.Dir(dir.Path), pgdata.AnyVersionPrefix+"*")) // or no seed
		if len(found) > 0 {
			t.seeded[dir.Path] = found[0]
		}
	}

	entries, err := os.ReadDir(name)
	for _, entry := range entries {
		wanted := Extent{Path: path.Join(dir.Path, entry.Name())}
		at, listed := slices.BinarySearchFunc(t.files, wanted, func(a, b Extent) int {
			return strings.Compare(a.Path, b.Path)
		})
		info, infoErr := entry.Info()
		switch {
		case t.HasSpool && wanted.Path == SpoolDir:
		case listed && t.files[at].Dir && (entry.IsDir() || t.Link(t.files[at]) != ""):
		case listed && !t.files[at].Dir && infoErr == nil && info.Mode().IsRegular():
			t.have[wanted.Path] = info.Size()
		default:
			err = errors.Join(err, os.RemoveAll(filepath.Join(name, entry.Name())))
		}
	}
	return err
}

// Hashes returns those of the blocks of an extent that the target has. The blocks after them are missing. It fails if
// ctx ends or the file in Dir cannot be read; what cannot be read in Seed only counts as missing.
func (t *Target) Hashes(ctx context.Context, e Extent) (hashes []Hash, err error) {
	end := min(t.have[e.Path], e.End())
	if from := max(end, e.Offset); from < e.End() && t.Seed != "" {
		end = from + t.seed(ctx, e.Path, from, e.End()-from)
	}
	if end <= e.Offset {
		return nil, ctx.Err()
	}

	f, err := os.Open(filepath.Join(t.Dir, e.Path))
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only

	buffer := chunks.Get().(*[chunkSize]byte)
	defer chunks.Put(buffer)

	for at := e.Offset; at < end; at += chunkSize {
		data := buffer[:min(end-at, chunkSize)]
		if _, err := f.ReadAt(data, at); err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
		for block := range slices.Chunk(data, BlockSize) {
			hashes = append(hashes, Sum(block))
		}
	}
	return hashes, nil
}

// seedPath returns where Seed has a file of the copy.
func (t *Target) seedPath(name string) string {
	if database := path.Dir(name); t.seeded[path.Dir(database)] != "" {
		return filepath.Join(t.seeded[path.Dir(database)], path.Base(database), path.Base(name))
	}
	return filepath.Join(t.Seed, name)
}

// seedSize returns the size of a file in Seed, or 0.
func (t *Target) seedSize(name string) int64 {
	info, err := os.Stat(t.seedPath(name))
	if err != nil {
		return 0
	}
	return info.Size()
}

// seedStep is how many bytes are taken from Seed at once. It bounds what a job writes after it was stopped, and how
// long a reflink locks a file that PostgreSQL is using.
const seedStep = 4 * chunkSize

// seed copies a range of a file from Seed, and returns how many bytes it got. The old data may be unreadable, and an
// error of the target shows again when the rest is written.
func (t *Target) seed(ctx context.Context, name string, offset, size int64) int64 {
	from, err := os.OpenFile(t.seedPath(name), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return 0
	}
	defer func() { _ = from.Close() }() // read-only

	to, err := t.open(name)
	if err != nil {
		return 0
	}

	_, fromErr := from.Seek(offset, io.SeekStart)
	_, toErr := to.Seek(offset, io.SeekStart)
	err = errors.Join(fromErr, toErr)
	var n int64
	for n < size && err == nil && ctx.Err() == nil {
		var copied int64
		copied, err = io.CopyN(to, from, min(size-n, seedStep)) // by copy_file_range(2)
		n += copied
	}

	t.startWriteback(to, offset, n)
	if to.Close() != nil {
		return 0
	}
	return n
}

func (t *Target) open(name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(t.Dir, name), os.O_WRONLY|os.O_CREATE, 0o600)
}

// Settle tells that nothing more will be written to an extent.
func (t *Target) Settle(e Extent) {
	if e.Size < chunkSize {
		return
	}
	if f, err := os.Open(filepath.Join(t.Dir, e.Path)); err == nil { // Finish reports a missing file
		t.startWriteback(f, e.Offset, e.Size)
		_ = f.Close() // read-only
	}
}

// startWriteback lets the disk work while the copy goes on.
func (t *Target) startWriteback(f *os.File, offset, size int64) {
	if size >= chunkSize && !t.Scratch {
		_ = unix.SyncFileRange(int(f.Fd()), offset, size, unix.SYNC_FILE_RANGE_WRITE) // only a hint
	}
}

// setEnd notes that a file of the source ended at size, or had vanished if that is -1. The lowest end counts: what was
// read beyond it was written after a truncation, and is in the WAL.
func (t *Target) setEnd(name string, size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if end, known := t.ends[name]; !known || size < end {
		t.ends[name] = size
	}
}

// Finish gives the files their sizes and adds the two of the Ending. It syncs everything if durable is set; otherwise
// that is left to the recovery. It fails if a file is shorter than in the source. After any failure, the copy
// must not be started.
func (t *Target) Finish(ctx context.Context, ending Ending, durable bool) error {
	w := t.NewWriter()
	err := errors.Join(
		w.WriteAt("backup_label", 0, []byte(ending.Label)),
		w.WriteAt(pgdata.ControlFile, 0, ending.Control),
	)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}

	all := append(t.files,
		Extent{Path: "backup_label", Size: int64(len(ending.Label))},
		Extent{Path: pgdata.ControlFile, Size: int64(len(ending.Control))},
		Extent{Path: ".", Dir: true},
	)
	return EachRequest(ctx, len(all), func(_ context.Context, i int) error {
		e := all[i]
		name := filepath.Join(t.Dir, e.Path)
		if end, known := t.ends[e.Path]; known {
			if end < 0 {
				return os.RemoveAll(name)
			}
			e.Size = end
		}

		flags := os.O_WRONLY | os.O_CREATE
		if e.Dir {
			flags = os.O_RDONLY
		}
		f, err := os.OpenFile(name, flags, 0o600)
		if err != nil {
			return err
		}

		if info, statErr := f.Stat(); statErr != nil || (!e.Dir && info.Size() < e.Size) {
			err = errors.Join(statErr, fmt.Errorf("the copy of %s is incomplete", e.Path))
		} else if !e.Dir && info.Size() > e.Size {
			err = f.Truncate(e.Size)
		}
		if durable && err == nil {
			err = f.Sync()
		}
		return errors.Join(err, f.Close())
	})
}

// Writer writes blocks to a Target, and joins those that follow each other. It belongs to one goroutine.
type Writer struct {
	target  *Target
	path    string
	file    *os.File
	buffer  *[chunkSize]byte
	offset  int64 // of buffer
	pending int
}

// NewWriter returns a writer, which must be closed.
func (t *Target) NewWriter() *Writer {
	return &Writer{target: t, buffer: chunks.Get().(*[chunkSize]byte)}
}

// WriteAt writes at most one block to a file. Blocks are buffered, so the error of a write shows in a later call or in
// Close.
func (w *Writer) WriteAt(path string, offset int64, block []byte) (err error) {
	if path != w.path || offset != w.offset+int64(w.pending) || w.pending+len(block) > chunkSize {
		err = w.flush(path != w.path)
		w.offset = offset
		if err != nil {
			return err
		}
	}

	if w.file == nil {
		w.path = path
		w.file, err = w.target.open(path)
		if err != nil {
			return err
		}
	}

	w.pending += copy(w.buffer[w.pending:], block)
	return nil
}

func (w *Writer) flush(closeFile bool) error {
	if w.file == nil {
		return nil
	}
	_, err := w.file.WriteAt(w.buffer[:w.pending], w.offset)
	w.target.startWriteback(w.file, w.offset, int64(w.pending))
	w.pending = 0
	if closeFile {
		err = errors.Join(err, w.file.Close())
		w.file = nil
	}
	return err
}

// Close writes what is pending. If it fails, blocks that WriteAt has accepted may be missing.
func (w *Writer) Close() error {
	defer chunks.Put(w.buffer)
	return w.flush(true)
}
