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
	maxLogSize = 64 << 20 // bytes of a server's log, from which on it begins anew
	logBlock   = 64 << 10 // a file loses whole blocks of its file system, none of which are larger
)

// TurnLogs keeps a server's logs, of each format, from filling the disk: a large one moves to a file beside it, in place of
// the one before. The server cannot be told of another file, so its own gets shorter. Where the file system cannot take away
// the beginning only, what the server says in the moment after the copy is lost.
func (i *Instance) TurnLogs() error {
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
		return errors.Join(fmt.Errorf("keep the log of %s: %w", i.Name, err), os.Remove(rotated))
	}
	if unix.Fallocate(int(from.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, size) == nil {
		return nil
	}
	return from.Truncate(0)
}
