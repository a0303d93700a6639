package control

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	logBlock    = 64 << 10 // multiple of any file system block size, as FALLOC_FL_COLLAPSE_RANGE requires
	floodFactor = 2        // a log that has outgrown its limit by this factor is not kept whole
)

// RotateLogs moves the contents of each PostgreSQL log (text, CSV, JSON) of limit bytes or more to NAME.1, replacing
// that file. Of a log of twice that size it keeps less or nothing. It attempts all three and joins the errors. A
// missing log is no error.
func (h *Handle) RotateLogs(limit int64) error {
	base := strings.TrimSuffix(h.ServerLog(), ".log")
	return errors.Join(
		h.rotateTextLog(h.ServerLog(), limit),
		h.renameLog(base+".csv", limit),
		h.renameLog(base+".json", limit),
	)
}

// renameLog rotates a log of the logging collector between two records, so that both files remain parsable.
func (h *Handle) renameLog(path string, limit int64) error {
	info, err := h.Files().Lstat(path)
	if err != nil || info.Size() < limit {
		return nil
	}
	if err := h.Files().Rename(path, path+".1"); err != nil {
		return err
	}

	// As pg_ctl logrotate does. The collector closes its files and opens the same names again.
	request, err := h.Files().OpenFile(h.file("logrotate"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = request.Close()
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = h.signal(unix.SIGUSR1)
	}
	if err != nil { // the collector would go on writing to the rotated file
		return errors.Join(fmt.Errorf("rotate log of %s: %w", h.Name, err), h.Files().Rename(path+".1", path))
	}
	if info.Size() > floodFactor*limit { // it cannot be cut between two records without parsing it
		return h.Files().Remove(path + ".1")
	}
	return nil
}

// rotateTextLog copies the log and then shortens it in place, because PostgreSQL cannot reopen its stderr. If the file
// system cannot collapse a range, the log is truncated, which loses a message that is written at that instant.
func (h *Handle) rotateTextLog(path string, limit int64) error {
	info, err := h.Files().Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || info.Size() < limit {
		return err
	}

	rotated := path + ".1"
	if err := h.Files().Remove(rotated); err != nil && !errors.Is(err, fs.ErrNotExist) { // first: the disk may be full
		return err
	}

	from, err := h.Files().OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := h.Files().OpenFile(rotated, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err == nil {
		err = errors.Join(moveLog(to, from, info.Size(), limit), to.Close())
	}
	if err != nil && isDiskFull(err) { // the database matters more than its log
		return errors.Join(from.Truncate(0), h.Files().RemoveAll(rotated))
	}
	if err != nil {
		return fmt.Errorf("rotate log of %s: %w", h.Name, err)
	}
	return nil
}

// moveLog moves the first size bytes of a log to another file, or only the last limit bytes of a flood.
func moveLog(to, from *os.File, size, limit int64) error {
	if size > floodFactor*limit {
		_, err := io.Copy(to, io.NewSectionReader(from, size-limit, limit))
		return errors.Join(err, from.Truncate(0))
	}

	whole := (size - 1) / logBlock * logBlock
	if _, err := io.CopyN(to, from, whole); err != nil {
		return err
	}
	if unix.Fallocate(int(from.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, whole) == nil {
		return nil
	}
	_, err := io.Copy(to, io.LimitReader(from, limit))
	return errors.Join(err, from.Truncate(0))
}
