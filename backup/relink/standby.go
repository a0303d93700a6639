package relink

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/klauspost/compress/s2"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/reserve"
)

// Standby is the upgrade of one standby. All fields are required.
type Standby struct {
	Primary *datacopy.Session // of the instance on which SaveImage ran
	Slot    string            // from which the standby will stream
	OldData string            // its stopped data directory
	NewData string            // an empty directory on the same file system

	Place func(datacopy.Extent) string // see datacopy.Target.Link
}

// Build makes NewData a durable standby of the new version, and returns the bytes that it has fetched and linked.
// OldData can never be started again. It fails unless that is proven to have the primary's tables. After a failure,
// NewData must not be started, and OldData either is unchanged and shares no file, or cannot be started.
func (s Standby) Build(ctx context.Context) (fetched, linked int64, err error) {
	image := bufio.NewReader(s2.NewReader(&remoteImage{ctx: ctx, primary: s.Primary})) // gob would read ahead otherwise
	h, err := readHeader(image)
	if err != nil {
		return 0, 0, err
	}
	if err := s.check(ctx, h); err != nil {
		return 0, 0, err
	}
	own, err := s.ownFiles(h)
	if err != nil {
		return 0, 0, err
	}

	if err := s.unpack(h, image); err != nil {
		return 0, 0, fmt.Errorf("fetch the catalogs: %w", err)
	}
	if err := s.disableOld(); err != nil {
		return 0, 0, err
	}
	for _, e := range own {
		if err := os.Link(filepath.Join(s.OldData, h.Linked[e.Path]), filepath.Join(s.NewData, e.Path)); err != nil {
			return 0, 0, err
		}
	}
	return datacopy.TotalSize(h.sent()), datacopy.TotalSize(own), s.sync(ctx, h)
}

// remoteImage reads control.StandbyImage. A missing file is empty.
type remoteImage struct {
	ctx     context.Context
	primary *datacopy.Session
	offset  int64
}

func (r *remoteImage) Read(p []byte) (int, error) {
	data, err := r.primary.ReadFile(r.ctx, control.StandbyImage, r.offset, int64(min(len(p), 256<<10)))
	if err == nil && len(data) == 0 {
		return 0, io.EOF
	}
	n := copy(p, data)
	r.offset += int64(n)
	return n, err
}

func readHeader(image io.Reader) (*header, error) {
	var h header
	switch err := gob.NewDecoder(image).Decode(&h); {
	case errors.Is(err, io.EOF):
		return nil, errors.New("the primary does not have its files from before its first start")
	case err != nil:
		return nil, fmt.Errorf("fetch the catalogs: %w", err)
	case h.Format != imageFormat:
		return nil, errors.New("the primary was upgraded by another version of pgctl")
	case h.Problem != "":
		return nil, fmt.Errorf("the primary has not saved its files before its first start: %s", h.Problem)
	}
	return &h, nil
}

// check returns an error unless the old data is where the image begins, and the primary keeps all WAL from there.
func (s Standby) check(ctx context.Context, h *header) error {
	old, err := control.ReadControlData(ctx, "", s.OldData)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("an earlier attempt was interrupted, or its old data is gone")
	}
	if err != nil {
		return err
	}
	if err := checkSameState(h.Old, old); err != nil {
		return err
	}

	kept, err := s.Primary.SlotStart(ctx, s.Slot)
	if err != nil {
		return err
	}
	if kept == 0 || int64(kept)/h.New.SegmentSize > int64(h.New.Checkpoint)/h.New.SegmentSize {
		return errors.New("its slot on the primary does not keep all WAL since the upgrade")
	}
	return nil
}

// checkSameState returns an error unless two stopped instances have the same rows in their files. The replay position
// would be no proof: a standby has written its pages only up to its latest checkpoint.
func checkSameState(primary, standby wal.ControlData) error {
	switch {
	case primary.State != "shut down":
		return errors.New("the old primary was not shut down cleanly")
	case standby.State != "shut down in recovery":
		return fmt.Errorf("it was not shut down cleanly as a standby: its state is %q", standby.State)
	case standby.SystemID != primary.SystemID:
		return fmt.Errorf("its system identifier is %s, and the old primary's %s", standby.SystemID, primary.SystemID)
	case standby.Timeline != primary.Timeline || standby.Checkpoint != primary.Checkpoint:
		return fmt.Errorf("its latest checkpoint is %s on timeline %d, and the old primary's %s on timeline %d",
			standby.Checkpoint, standby.Timeline, primary.Checkpoint, primary.Timeline)
	case standby.ChecksumVersion != primary.ChecksumVersion:
		return errors.New("it differs from the old primary in data checksums")
	}
	return nil
}

// ownFiles returns the files of the new data directory that the old one provides. Their sizes may differ from the
// primary's, which adds empty pages without WAL.
func (s Standby) ownFiles(h *header) (own []datacopy.Extent, err error) {
	for _, e := range h.Files {
		name, linked := h.Linked[e.Path]
		if !linked {
			continue
		}
		if !filepath.IsLocal(name) {
			return nil, fmt.Errorf("%.100q is outside the data directory", name)
		}

		var stat syscall.Stat_t
		switch err := syscall.Lstat(filepath.Join(s.OldData, name), &stat); {
		case errors.Is(err, fs.ErrNotExist) && isOptional(e):
		case err != nil:
			return nil, fmt.Errorf("its file %s: %w", name, err)
		case stat.Nlink != 1: // PostgreSQL would write into someone's copy
			return nil, fmt.Errorf("its file %s has another hard link", name)
		default:
			own = append(own, e)
		}
	}
	return own, nil
}

// isOptional reports whether a sound standby may lack a file: a map, or a segment that a truncation has emptied.
func isOptional(e datacopy.Extent) bool {
	file, ok := pgdata.ParseRelationFile(e.Path)
	isEmptied := file.Segment > 0 && e.Size == 0
	return ok && (file.Fork.IsMap() || isEmptied)
}

// unpack creates the directories, and the files that are not linked.
func (s Standby) unpack(h *header, image io.Reader) error {
	if err := (reserve.Job{}).Check(reserve.Need{s.NewData: datacopy.TotalSize(h.sent())}); err != nil {
		return err
	}
	target := datacopy.Target{Dir: s.NewData, Link: s.Place}
	if _, err := target.Prepare(h.Files); err != nil {
		return err
	}

	for _, e := range h.sent() {
		f, err := os.OpenFile(filepath.Join(s.NewData, e.Path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = io.CopyN(f, image, e.Size)
		_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only a hint, so that syncs share their work
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return durable.WriteFile(filepath.Join(s.NewData, "standby.signal"), nil)
}

// disableOld keeps the old version from ever starting on files that the new one has written, as pg_upgrade does.
func (s Standby) disableOld() error {
	file := filepath.Join(s.OldData, pgdata.ControlFile)
	if err := os.Rename(file, file+".old"); err != nil {
		return err
	}
	return durable.SyncDirs(filepath.Dir(file))
}

// sync makes all that is new durable. The shutdown of the old standby has synced the linked files.
func (s Standby) sync(ctx context.Context, h *header) error {
	paths := []string{s.NewData}
	for _, e := range h.Files {
		if h.Linked[e.Path] == "" {
			paths = append(paths, filepath.Join(s.NewData, e.Path))
		}
		if e.Location != "" {
			paths = append(paths, filepath.Dir(s.Place(e)))
		}
	}

	return datacopy.Each(ctx, len(paths), func(_ context.Context, n int) error {
		f, err := os.Open(paths[n])
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}
