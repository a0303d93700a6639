package control

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/untrusted"
)

const (
	maxLogSize = 64 << 20 // bytes at which a log is rotated
	logBlock   = 64 << 10 // multiple of any file system block size, as FALLOC_FL_COLLAPSE_RANGE requires
)

// OpenLog opens a log for reading. It fails like untrusted.Open for a link or anything else but a regular file.
func OpenLog(path string) (*os.File, error) { return untrusted.Open(path) }

// RotateLogs moves the contents of each PostgreSQL log (text, CSV, JSON) of 64 MB or more to NAME.1,
// replacing that file. It attempts all three and joins the errors. A missing log is no error.
func (i *Instance) RotateLogs() error {
	base := strings.TrimSuffix(i.ServerLog(), ".log")
	return errors.Join(i.rotateTextLog(i.ServerLog()), i.renameLog(base+".csv"), i.renameLog(base+".json"))
}

// renameLog rotates a log of the logging collector between two records, so that both files remain parsable.
func (i *Instance) renameLog(path string) error {
	if info, err := os.Lstat(path); err != nil || info.Size() < maxLogSize {
		return nil
	}
	if err := os.Rename(path, path+".1"); err != nil {
		return err
	}

	// As pg_ctl logrotate does. The collector closes its files and opens the same names again.
	request, err := os.OpenFile(i.file("logrotate"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = errors.Join(request.Chown(i.uid, i.gid), request.Close())
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = i.signal(unix.SIGUSR1)
	}
	if err != nil { // the collector would go on writing to the rotated file
		return errors.Join(fmt.Errorf("rotate log of %s: %w", i.Name, err), os.Rename(path+".1", path))
	}
	return nil
}

// rotateTextLog copies the log and then shortens it in place, because PostgreSQL cannot reopen its stderr. If the file
// system cannot collapse a range, the log is truncated, which loses a message that is written at that instant.
func (i *Instance) rotateTextLog(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || info.Size() < maxLogSize {
		return err
	}

	rotated := path + ".1"
	if err := os.Remove(rotated); err != nil && !errors.Is(err, fs.ErrNotExist) { // first: the disk may be full
		return err
	}

	from, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(rotated, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}

	size := (info.Size() - 1) / logBlock * logBlock
	_, err = io.CopyN(to, from, size)
	if err = errors.Join(err, to.Chown(i.uid, i.gid)); err != nil {
		return errors.Join(fmt.Errorf("rotate log of %s: %w", i.Name, err), to.Close(), os.Remove(rotated))
	}

	if unix.Fallocate(int(from.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, size) == nil {
		return to.Close()
	}
	_, err = io.Copy(to, io.LimitReader(from, maxLogSize))
	return errors.Join(err, from.Truncate(0), to.Close())
}
