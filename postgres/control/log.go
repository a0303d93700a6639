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
	maxLogSize = 64 << 20 // bytes at which a log is rotated
	logBlock   = 64 << 10 // multiple of any file system block size, as FALLOC_FL_COLLAPSE_RANGE requires
)

// RotateLogs moves the contents of each PostgreSQL log (text, CSV, JSON) of 64 MB or more to NAME.1,
// replacing that file. It attempts all three and joins the errors. A missing log is no error.
func (i *Instance) RotateLogs() error {
	base := strings.TrimSuffix(i.ServerLog(), ".log")
	return errors.Join(i.rotateTextLog(i.ServerLog()), i.renameLog(base+".csv"), i.renameLog(base+".json"))
}

// renameLog rotates a log of the logging collector between two records, so that both files remain parsable.
func (i *Instance) renameLog(path string) error {
	if info, err := i.Files().Lstat(path); err != nil || info.Size() < maxLogSize {
		return nil
	}
	if err := i.Files().Rename(path, path+".1"); err != nil {
		return err
	}

	// As pg_ctl logrotate does. The collector closes its files and opens the same names again.
	request, err := i.Files().OpenFile(i.file("logrotate"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = request.Close()
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = i.signal(unix.SIGUSR1)
	}
	if err != nil { // the collector would go on writing to the rotated file
		return errors.Join(fmt.Errorf("rotate log of %s: %w", i.Name, err), i.Files().Rename(path+".1", path))
	}
	return nil
}

// rotateTextLog copies the log and then shortens it in place, because PostgreSQL cannot reopen its stderr. If the file
// system cannot collapse a range, the log is truncated, which loses a message that is written at that instant.
func (i *Instance) rotateTextLog(path string) error {
	info, err := i.Files().Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || info.Size() < maxLogSize {
		return err
	}

	rotated := path + ".1"
	if err := i.Files().Remove(rotated); err != nil && !errors.Is(err, fs.ErrNotExist) { // first: the disk may be full
		return err
	}

	from, err := i.Files().OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := i.Files().OpenFile(rotated, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}

	size := (info.Size() - 1) / logBlock * logBlock
	if _, err := io.CopyN(to, from, size); err != nil {
		return errors.Join(fmt.Errorf("rotate log of %s: %w", i.Name, err), to.Close(), i.Files().Remove(rotated))
	}

	if unix.Fallocate(int(from.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, size) == nil {
		return to.Close()
	}
	_, err = io.Copy(to, io.LimitReader(from, maxLogSize))
	return errors.Join(err, from.Truncate(0), to.Close())
}
