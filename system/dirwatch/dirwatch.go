// Package dirwatch tells when a directory changes, and costs nothing while it does not. See inotify(7).
package dirwatch

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Change is a kind of change to the entries of a directory.
type Change uint32

// Values of Change.
const (
	CreatedOrRemoved Change = unix.IN_CREATE | unix.IN_DELETE
	Written          Change = unix.IN_MODIFY
)

var errNotRunning = errors.New("the watcher is not running")

// Watcher shares one inotify instance, of which a user has only 128. The zero value is ready for Run.
type Watcher struct {
	mu      sync.Mutex
	fd      int
	waiting map[int][]chan<- struct{} // by watch descriptor; nil unless Run is running
}

// Run delivers the notifications until ctx is done. It fails if the kernel grants no inotify instance.
func (w *Watcher) Run(ctx context.Context) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return os.NewSyscallError("inotify_init1", err)
	}
	file := os.NewFile(uintptr(fd), "inotify")
	defer file.Close()

	w.reset(fd, map[int][]chan<- struct{}{})
	defer w.reset(-1, nil)
	stop := context.AfterFunc(ctx, func() { _ = file.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()

	events := make([]byte, 4096)
	for {
		n, err := file.Read(events)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}
		w.deliver(events[:n])
	}
}

func (w *Watcher) reset(fd int, waiting map[int][]chan<- struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fd = fd
	w.waiting = waiting
}

// deliver takes a sequence of struct inotify_event, which the kernel never splits.
func (w *Watcher) deliver(events []byte) {
	const nameLengthOffset = 12
	w.mu.Lock()
	defer w.mu.Unlock()

	for len(events) > 0 {
		watch := int(int32(binary.NativeEndian.Uint32(events)))
		for _, c := range w.waiting[watch] {
			signal(c)
		}
		delete(w.waiting, watch)
		events = events[unix.SizeofInotifyEvent+binary.NativeEndian.Uint32(events[nameLengthOffset:]):]
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Once sends to c, which needs a buffer, at the next such change in dir or when dir is removed. It may send without a
// change. It fails with fs.ErrNotExist for a missing directory, and also if Run is not running or the user has no
// watch left.
func (w *Watcher) Once(dir string, change Change, c chan<- struct{}) error {
	// The lookup of dir may hang, and must not hold up the others.
	pinned, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "watch", Path: dir, Err: err}
	}
	defer unix.Close(pinned)

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting == nil {
		return errNotRunning
	}

	mask := uint32(change) | unix.IN_ONESHOT | unix.IN_MASK_ADD
	watch, err := unix.InotifyAddWatch(w.fd, "/proc/self/fd/"+strconv.Itoa(pinned), mask)
	if err != nil {
		return &fs.PathError{Op: "watch", Path: dir, Err: err}
	}
	if !slices.Contains(w.waiting[watch], c) {
		w.waiting[watch] = append(w.waiting[watch], c)
	}
	return nil
}
