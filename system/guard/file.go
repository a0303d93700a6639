package guard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/model"
)

// The deadline file consists of a one-page header followed by slotCount slots.
//
//	header offset  size  field
//	            0     8  magic
//	            8     4  version
//	           12     4  number of slots
//	           16     4  slot size
//	           20     4  checksum of the preceding fields and the boot ID
//	           24    40  boot ID
//	           64     8  heartbeat counter
//	           72     8  time of the last heartbeat (CLOCK_BOOTTIME, ns)
//	           80     8  WatchdogState
//	           88     4  number of times that a deadline was armed; a futex
//
// A slot holds two records, then the last deadline enforced (8 bytes) and the number of processes killed (8 bytes).
// The daemon writes the records and the futex. The guard writes the rest of the slot, and offsets 64 to 87.
const (
	magic       = "pgctlgrd"
	fileVersion = 1
	headerSize  = 4096
	slotCount   = 256
	slotSize    = 2*recordSize + 64
	fileSize    = headerSize + slotCount*slotSize

	guardLock  = 0 // offsets of the byte-range locks that allow one guard and one daemon
	daemonLock = 1
)

// errLocked means that another guard or daemon holds the same lock.
var errLocked = errors.New("the deadline file is in use by another process")

// file is the memory-mapped deadline file.
type file struct {
	fd          int
	path        []byte // NUL-terminated
	mapped      []byte
	stat        unix.Stat_t
	device, ino uint64
	buffer      [recordSize]byte
	timeout     unix.Timespec
}

// openFile opens or creates the deadline file and takes lock. A file that is corrupt or from another boot is
// replaced, since its deadlines must not be enforced. Only the daemon replaces a file of another version; the
// guard gets model.CodeConflict until then.
func openFile(path, boot string, lock int64) (*file, error) {
	for range 5 {
		fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
		if errors.Is(err, unix.ENOENT) {
			if err := create(path, boot, os.Link); err != nil && !errors.Is(err, os.ErrExist) {
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}

		f, err := mapFile(fd, path, boot, lock)
		if f != nil || err != nil {
			return f, err
		}
	}
	return nil, model.Errorf(model.CodeUnavailable, "cannot open %s: it keeps being replaced", path)
}

// mapFile validates, locks and maps fd. It returns nil, nil if the file was replaced and must be reopened.
func mapFile(fd int, path, boot string, lock int64) (*file, error) {
	f := &file{fd: fd, path: append([]byte(path), 0)}
	err := f.checkOwner(path)
	if err == nil {
		err = f.lock(lock)
	}
	if err == nil && f.stat.Nlink > 0 {
		var head [headerSize]byte
		n, _ := unix.Pread(fd, head[:], 0) // a short read fails validation
		version := binary.LittleEndian.Uint32(head[8:])
		switch {
		case validHeader(head[:n], boot) && f.stat.Size == fileSize:
			f.mapped, err = unix.Mmap(fd, 0, fileSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			if err == nil {
				return f, nil
			}
		case string(head[:len(magic)]) == magic && version != fileVersion && lock == guardLock:
			err = model.Errorf(model.CodeConflict, "%s has version %d; this guard needs %d", path, version, fileVersion)
		default:
			err = create(path, boot, os.Rename)
		}
	}

	_ = unix.Close(fd)
	return nil, err
}

// checkOwner rejects a file that other users can access, because write access allows killing any process.
func (f *file) checkOwner(path string) error {
	if err := unix.Fstat(f.fd, &f.stat); err != nil {
		return fmt.Errorf("stat %s: %w", path, err)
	}
	f.device = f.stat.Dev
	f.ino = f.stat.Ino

	if f.stat.Mode&unix.S_IFMT != unix.S_IFREG || int(f.stat.Uid) != os.Geteuid() || f.stat.Mode&0o077 != 0 {
		return model.Errorf(model.CodeRefused,
			"%s must be a regular file accessible only to UID %d", path, os.Geteuid()).
			WithHint("remove it; guard and daemon must run as the same user")
	}
	return nil
}

// lock takes guardLock or daemonLock without waiting.
func (f *file) lock(lock int64) error {
	err := unix.FcntlFlock(uintptr(f.fd), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: lock, Len: 1})
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return errLocked
	}
	return err
}

// create writes an empty deadline file under a temporary name and installs it atomically with place.
func create(path, boot string, place func(from, to string) error) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}

	head := make([]byte, fileSize)
	le := binary.LittleEndian
	copy(head, magic)
	le.PutUint32(head[8:], fileVersion)
	le.PutUint32(head[12:], slotCount)
	le.PutUint32(head[16:], slotSize)
	copy(head[24:64], boot)
	le.PutUint32(head[20:], headerChecksum(head))

	temp := fmt.Sprintf("%s.new-%d", path, os.Getpid())
	defer func() { _ = os.Remove(temp) }() // needed unless place renamed it
	_ = os.Remove(temp)
	file, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // the directory may be shared
	if err != nil {
		return err
	}

	_, err = file.Write(head)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	return place(temp, path)
}

// validHeader reports whether head has the expected format and boot ID.
func validHeader(head []byte, boot string) bool {
	le := binary.LittleEndian
	return len(head) == headerSize && string(head[:len(magic)]) == magic && le.Uint32(head[8:]) == fileVersion &&
		le.Uint32(head[12:]) == slotCount && le.Uint32(head[16:]) == slotSize &&
		le.Uint32(head[20:]) == headerChecksum(head) && string(cString(head[24:64])) == boot
}

func headerChecksum(head []byte) uint32 { return checksum(head[:20]) ^ checksum(head[24:64]) }

// replaced reports whether the file has been removed, replaced or truncated.
func (f *file) replaced() bool {
	fd, errno := openRaw(unix.AT_FDCWD, f.path, unix.O_PATH|unix.O_NOFOLLOW)
	if errno != 0 {
		return errno == unix.ENOENT // other errors are inconclusive
	}
	err := unix.Fstat(fd, &f.stat)
	_ = unix.Close(fd)
	return err == nil && (f.stat.Dev != f.device || f.stat.Ino != f.ino || f.stat.Size != fileSize)
}

// openRaw calls openat(2) without allocating. The path must be NUL-terminated.
func openRaw(dir int, path []byte, flags uintptr) (int, unix.Errno) {
	fd, _, errno := unix.Syscall6(unix.SYS_OPENAT,
		uintptr(dir), uintptr(unsafe.Pointer(&path[0])), flags|unix.O_CLOEXEC, 0, 0, 0)
	return int(fd), errno
}

// record returns the mapped bytes of a slot's record 0 or 1.
func (f *file) record(slot, which int) []byte {
	at := headerSize + slot*slotSize + which*recordSize
	return f.mapped[at : at+recordSize : at+recordSize]
}

// slotState is the result of reading a slot.
type slotState int

const (
	slotEmpty slotState = iota
	slotValid
	slotTorn // neither record is valid
)

// newest decodes a slot into scratch and returns the valid record with the higher sequence number.
func (f *file) newest(slot int, scratch *[2]record) (*record, slotState) {
	blank := 0
	for which := range scratch {
		place := f.record(slot, which)
		scratch[which].valid = false
		if isUnwritten(place) {
			blank++
			continue
		}
		scratch[which].decode(place, &f.buffer)
	}

	a := &scratch[0]
	b := &scratch[1]
	switch {
	case !a.valid && !b.valid && blank == len(scratch):
		return nil, slotEmpty
	case !a.valid && !b.valid:
		return nil, slotTorn
	case !a.valid || (b.valid && b.Sequence > a.Sequence):
		return b, slotValid
	}
	return a, slotValid
}

// isUnwritten reports whether checksum, format and sequence number are all zero, as in no written record.
func isUnwritten(place []byte) bool {
	for _, c := range place[:16] {
		if c != 0 {
			return false
		}
	}
	return true
}

// word returns a pointer into the mapping for atomic access.
func (f *file) word(at int) *uint64 { return (*uint64)(unsafe.Pointer(&f.mapped[at])) }

const (
	heartbeatOffset     = 64
	heartbeatTimeOffset = 72
	watchdogOffset      = 80
	armCountOffset      = 88
)

// Operations of futex(2).
const (
	futexWait = 0
	futexWake = 1
)

func (f *file) armCount() *uint32 { return (*uint32)(unsafe.Pointer(&f.mapped[armCountOffset])) }

// announceArming ends the guard's awaitArming.
func (f *file) announceArming() {
	atomic.AddUint32(f.armCount(), 1)
	_, _, _ = unix.Syscall(unix.SYS_FUTEX, uintptr(unsafe.Pointer(f.armCount())), futexWake, 1)
}

// awaitArming waits until armCount differs from seen, at most for timeout. It returns false if it cannot wait.
func (f *file) awaitArming(seen uint32, timeout time.Duration) bool {
	f.timeout = unix.NsecToTimespec(int64(timeout))
	_, _, errno := unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(f.armCount())), futexWait, uintptr(seen),
		uintptr(unsafe.Pointer(&f.timeout)), 0, 0)
	return errno == 0 || errno == unix.EAGAIN || errno == unix.EINTR || errno == unix.ETIMEDOUT
}

// heartbeat records that the guard has checked all deadlines.
func (f *file) heartbeat(now time.Duration, w WatchdogState) {
	atomic.StoreUint64(f.word(watchdogOffset), uint64(w))
	atomic.StoreUint64(f.word(heartbeatTimeOffset), uint64(now))
	atomic.AddUint64(f.word(heartbeatOffset), 1)
}

// lastHeartbeat returns the time of the last heartbeat, or 0 if there was none, and the watchdog state.
func (f *file) lastHeartbeat() (time.Duration, WatchdogState) {
	at := time.Duration(atomic.LoadUint64(f.word(heartbeatTimeOffset)))
	return at, WatchdogState(atomic.LoadUint64(f.word(watchdogOffset)))
}

func (f *file) killOffset(slot int) int { return headerSize + slot*slotSize + 2*recordSize }

// recordKill records how many processes the guard killed when deadline expired.
func (f *file) recordKill(slot int, deadline time.Duration, killed int) {
	atomic.StoreUint64(f.word(f.killOffset(slot)+8), uint64(killed))
	atomic.StoreUint64(f.word(f.killOffset(slot)), uint64(deadline))
}

// killCount returns the number recorded for deadline, or 0 if it was not enforced.
func (f *file) killCount(slot int, deadline time.Duration) int {
	if time.Duration(atomic.LoadUint64(f.word(f.killOffset(slot)))) != deadline {
		return 0
	}
	return int(atomic.LoadUint64(f.word(f.killOffset(slot) + 8)))
}

func (f *file) close() {
	_ = unix.Munmap(f.mapped) // cannot fail for a valid mapping
	_ = unix.Close(f.fd)
}
