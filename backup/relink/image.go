// Package relink upgrades a standby without reading its tables.
//
// pg_upgrade --link writes new catalogs, and links the files of tables and indexes unchanged. A standby that was
// stopped at the primary's shutdown checkpoint has equivalent files. So the primary saves an image of all its other
// files before its first start, and the standby unpacks that, links its own files into it, and streams from there.
//
// Both sides run in child jobs, as the instance's OS user.
package relink

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/klauspost/compress/s2"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/reserve"
)

const (
	imageFormat = 1
	// maxImageSize bounds what the image adds to the downtime, in bytes before compression.
	maxImageSize = 2 << 30
)

// header begins an image. The contents of the files that are not in Linked follow, in order. All of that is one S2
// stream, which has checksums, so an image need not be synced.
type header struct {
	Format   int
	Problem  string            // why there is nothing else
	Old, New wal.ControlData   // of the primary, before and after pg_upgrade
	Files    []datacopy.Extent // of the new data directory, sorted by path
	Linked   map[string]string // paths in the old data directory, by those in the new one
}

// sent returns the files whose contents are in the image.
func (h *header) sent() (files []datacopy.Extent) {
	for _, e := range h.Files {
		if !e.Dir && h.Linked[e.Path] == "" {
			files = append(files, e)
		}
	}
	return files
}

// identity is the same for all names of a file, until that is written to. A name says nothing: pg_upgrade creates
// sequences and init forks anew under their old ones.
type identity struct {
	device, inode uint64
	size          int64
	modified      syscall.Timespec
}

func identify(path string) (identity, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return identity{}, fmt.Errorf("stat %s: %w", path, err)
	}
	return identity{device: s.Dev, inode: s.Ino, size: s.Size, modified: s.Mtim}, nil
}

// original is a primary's data directory before pg_upgrade, which starts it and so moves its checkpoint.
type original struct {
	control wal.ControlData
	paths   map[identity]string
}

func readOriginal(ctx context.Context, pgdata string) (o original, err error) {
	o.control, err = control.ReadControlData(ctx, "", pgdata)
	if err != nil {
		return o, err
	}
	files, err := datacopy.List(pgdata)
	if err != nil {
		return o, err
	}

	o.paths = map[identity]string{}
	for _, e := range files {
		id, err := identify(filepath.Join(pgdata, e.Path))
		if err != nil {
			return o, err
		}
		o.paths[id] = e.Path
	}
	return o, nil
}

// SaveImage calls upgrade, which must convert the stopped primary in oldData into newData with pg_upgrade --link, and
// then writes control.StandbyImage there. It returns only the error of upgrade. Any other is left in the image for
// [Standby.Build] to report, since the standby can still be copied.
func SaveImage(ctx context.Context, oldData, newData string, upgrade func() error) error {
	old, problem := readOriginal(ctx, oldData)
	if err := upgrade(); err != nil {
		return err
	}

	if problem == nil {
		problem = old.saveImage(ctx, newData)
	}
	if problem != nil {
		_ = writeImage(newData, header{Problem: model.Message(problem)}) // an unreadable image is refused too
	}
	return nil
}

func (o original) saveImage(ctx context.Context, dataDir string) (err error) {
	h := header{Old: o.control, Linked: map[string]string{}}
	h.New, err = control.ReadControlData(ctx, "", dataDir)
	if err != nil {
		return err
	}
	h.Files, err = datacopy.List(dataDir)
	if err != nil {
		return err
	}

	// pg_upgrade ends with pg_resetwal and a short run, so the checkpoint is near the start of its segment.
	segment := "pg_wal/" + wal.SegmentName(h.New.Timeline, h.New.Checkpoint, h.New.SegmentSize)
	h.Files = append(h.Files, datacopy.Extent{Path: segment}, datacopy.Extent{Path: pgdata.ControlFile})
	slices.SortFunc(h.Files, func(a, b datacopy.Extent) int { return strings.Compare(a.Path, b.Path) })

	for n, e := range h.Files {
		if e.Dir {
			continue
		}
		id, err := identify(filepath.Join(dataDir, e.Path))
		if err != nil {
			return err
		}
		h.Files[n].Size = id.size
		if before, linked := o.paths[id]; linked {
			h.Linked[e.Path] = before
		}
	}

	size := datacopy.TotalSize(h.sent())
	if size > maxImageSize {
		return fmt.Errorf("its catalogs take %s, and saving them would prolong the downtime", model.FormatBytes(size))
	}
	if err := (reserve.Job{}).Check(reserve.Need{dataDir: size}); err != nil {
		return err
	}
	return writeImage(dataDir, h)
}

func writeImage(pgdata string, h header) (err error) {
	f, err := os.OpenFile(filepath.Join(pgdata, control.StandbyImage), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	compressor := s2.NewWriter(f)
	defer func() { err = errors.Join(err, compressor.Close(), f.Sync(), f.Close()) }()

	h.Format = imageFormat
	if err := gob.NewEncoder(compressor).Encode(h); err != nil {
		return err
	}

	buffer := make([]byte, 64<<10)
	for _, e := range h.sent() {
		content, err := os.Open(filepath.Join(pgdata, e.Path))
		if err != nil {
			return err
		}
		// The compressor's ReadFrom would end a block with each small file.
		_, err = io.CopyBuffer(struct{ io.Writer }{compressor}, io.LimitReader(content, e.Size), buffer)
		if err := errors.Join(err, content.Close()); err != nil {
			return err
		}
	}
	return nil
}
