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
// replacing that file. PostgreSQL cannot reopen its stderr, so the log is copied and then shortened in place.
// If the file system cannot collapse a range, the log is truncated and its last messages are lost.
func (i *Instance) RotateLogs() error {
	var errs []error
	for _, format := range []string{".log", ".csv", ".json"} {
		errs = append(errs, i.rotateLog(strings.TrimSuffix(i.ServerLog(), ".log")+format))
	}
	return errors.Join(errs...)
}

func (i *Instance) rotateLog(path string) error {
	info, err := os.Stat(path)
	if err != nil || info.Size() < maxLogSize {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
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
	err = errors.Join(err, to.Chown(i.uid, i.gid), to.Close())
	if err != nil {
		return errors.Join(fmt.Errorf("rotate log of %s: %w", i.Name, err), os.Remove(rotated))
	}
	if unix.Fallocate(int(from.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, size) == nil {
		return nil
	}
	return from.Truncate(0)
}
