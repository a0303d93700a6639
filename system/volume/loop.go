package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/system/userfs"
)

// LoopReserve is the number of bytes that volumes leave free in a Loop pool, whose file system may also hold the Raft
// log and other instances.
const LoopReserve = 256 << 20

// loopFile is a preallocated file that is mounted through a loop device.
type loopFile struct {
	tools
	dir, name string
}

func (l loopFile) path() string { return filepath.Join(l.dir, l.name) }

func (l loopFile) existing(context.Context) (names []string, err error) {
	entries, err := os.ReadDir(l.dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

func (l loopFile) allocate(_ context.Context, size int64, create bool) (_ int64, err error) {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE | os.O_EXCL
	}
	f, err := os.OpenFile(l.path(), flags, 0o600)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	var stat unix.Stat_t
	space, err := userfs.Own.Space(l.dir)
	if err := errors.Join(err, unix.Fstat(int(f.Fd()), &stat)); err != nil {
		return 0, err
	}
	size = max(size, stat.Size)
	free := max(space.Free-LoopReserve, 0)
	if needed := size - stat.Blocks*512; needed > free {
		return 0, shortage{needed, free}
	}

	// The file gets its new size only once all blocks are allocated, and the file system only once that is durable.
	if err := fallocate(f, stat.Size, size); err != nil {
		return 0, errors.Join(err, f.Truncate(stat.Size)) // releases the blocks beyond the end
	}
	return size, errors.Join(f.Truncate(size), f.Sync(), durable.SyncDirs(l.dir))
}

// fallocate allocates the missing blocks of f between two offsets. It changes neither its content nor its size.
func fallocate(f *os.File, from, to int64) error {
	const piece = LoopReserve / 2 // XFS wants as much free space as the range is long, even if that is allocated
	for from < to {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, from, min(piece, to-from))
		if err == nil {
			from += piece
		} else if !errors.Is(err, unix.EINTR) {
			return &os.PathError{Op: "fallocate", Path: f.Name(), Err: err}
		}
	}
	return nil
}

// mount leaves the loop device to mount(8), which reuses one that the file is attached to and has the kernel release it
// with the last mount.
func (l loopFile) mount(ctx context.Context, dir string) error {
	if err := l.exec(ctx, "mount", "-t", "xfs", "-o", "loop,"+mountOptions, l.path(), dir); err != nil {
		return err
	}

	number, _, err := mounted(dir)
	if err != nil {
		return err
	}
	if _, err := l.inspect(number); err != nil {
		return err
	}

	// A discard, as by fstrim, punches a hole into the file. Where sysfs is read-only, inspect repairs that afterwards.
	_ = os.WriteFile(sysfs(number, "queue/discard_max_bytes"), []byte("0"), 0o644)
	// Direct I/O keeps pages from being cached twice. Not every file system supports it, and fsync works without it.
	_ = l.losetup(ctx, number, "--direct-io=on")
	return nil
}

func (l loopFile) losetup(ctx context.Context, number uint64, option string) error {
	dir, err := filepath.EvalSymlinks(sysfs(number, ""))
	if err != nil {
		return err
	}
	return l.exec(ctx, "losetup", option, "/dev/"+filepath.Base(dir))
}

// inspect also restores what durability and the reservation depend on: flushes, and a file without holes.
func (l loopFile) inspect(number uint64) (int64, error) {
	backing, err := os.ReadFile(sysfs(number, "loop/backing_file"))
	if err != nil || !strings.Contains(string(backing), l.name) {
		return 0, errors.Join(ignoreMissing(err), wrongDevice(l))
	}

	// The loop driver turns a flush into an fsync of the file, but gets none while it claims to write through.
	cache := sysfs(number, "queue/write_cache")
	if mode, _ := os.ReadFile(cache); strings.HasPrefix(string(mode), "write through") {
		if err := os.WriteFile(cache, []byte("write back"), 0o644); err != nil {
			return 0, fmt.Errorf("fsync would not reach the disk: %w", err)
		}
	}

	var stat unix.Stat_t
	if err := unix.Stat(l.path(), &stat); err != nil {
		return 0, &os.PathError{Op: "stat", Path: l.path(), Err: err}
	}
	if holes := stat.Size - stat.Blocks*512; holes > 0 {
		l.fill(stat.Size, holes)
	}
	return stat.Size, nil
}

// fill allocates the holes in the file if the pool has room. The volume is usable without that, so a failure only
// leaves it to the next call.
func (l loopFile) fill(size, holes int64) {
	if space, err := userfs.Own.Space(l.dir); err != nil || space.Free-LoopReserve < holes {
		return
	}
	if f, err := os.OpenFile(l.path(), os.O_RDWR, 0); err == nil {
		_ = errors.Join(fallocate(f, 0, size), f.Close())
	}
}

func (l loopFile) refresh(ctx context.Context, number uint64) error {
	return l.losetup(ctx, number, "--set-capacity")
}

func (l loopFile) remove(context.Context) error {
	if err := ignoreMissing(os.Remove(l.path())); err != nil {
		return err
	}
	return durable.SyncDirs(l.dir) // fails if the pool's disk is not mounted, in which case the file may still exist
}
