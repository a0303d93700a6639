package monitor

import (
	"context"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/prometheus/procfs/blockdevice"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/untrusted"
)

const (
	sectorSize = 512 // the unit of /proc/diskstats and of st_blocks, whatever the device uses

	// The rate at which a file system fills is an exponentially weighted mean.
	fillTimeConstant = 10 * time.Minute
	minFillHistory   = 30 * time.Second
	maxUntilFull     = 30 * 24 * time.Hour
)

// directory is the data or WAL directory of an instance.
type directory struct {
	Path   string `json:"path,omitempty"` // empty if the directory does not exist
	Device uint64 `json:"device,omitempty"`
	Size   int64  `json:"size,omitempty"` // 0 until it is measured
}

func statDirectory(path string) directory {
	var stat syscall.Stat_t
	if syscall.Stat(path, &stat) != nil {
		return directory{}
	}
	if target, err := os.Readlink(path); err == nil && filepath.IsAbs(target) {
		path = target
	}
	return directory{Path: path, Device: stat.Dev}
}

// directorySize returns the space allocated below dir, without pg_wal and without following symbolic links. It pauses
// regularly, so that a million files do not monopolize a core or the disk. It returns 0 if it cannot read dir.
func directorySize(ctx context.Context, dir string) (size int64) {
	const (
		filesPerPause = 500
		pause         = 20 * time.Millisecond
	)

	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0
	}
	defer root.Close()

	files := 0
	err = untrusted.Walk(root, ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil && path == ".":
			return err
		case err != nil: // removed meanwhile
			return nil
		case path == "pg_wal" && entry.IsDir():
			return fs.SkipDir
		}

		if info, err := entry.Info(); err == nil {
			size += info.Sys().(*syscall.Stat_t).Blocks * sectorSize
		}
		files++
		if files%filesPerPause == 0 {
			return clock.Sleep(ctx, pause)
		}
		return nil
	})
	if err != nil {
		return 0
	}
	return size
}

// fileSystem samples the space and I/O of one file system, however many instances it holds.
type fileSystem struct {
	path  string // any directory on it
	used  bool   // by an instance, in this sample
	space task[*syscall.Statfs_t]
	io    *blockdevice.IOStats

	free       int64
	measuredAt time.Time
	// filled and elapsed decay at the same rate. Their quotient is bytes per second.
	filled, elapsed float64
}

func (f *fileSystem) startStatfs(now time.Time) {
	if path := f.path; !f.space.running() {
		f.space.start(now, func() *syscall.Statfs_t {
			var stat syscall.Statfs_t
			if syscall.Statfs(path, &stat) != nil || stat.Blocks == 0 {
				return nil
			}
			return &stat
		})
	}
}

// addSpace fills in the size, the free space and the time until it is used up.
func (f *fileSystem) addSpace(out *pgview.FileSystem, total, free int64, now time.Time) {
	if !f.measuredAt.IsZero() {
		seconds := now.Sub(f.measuredAt).Seconds()
		decay := math.Exp(-seconds / fillTimeConstant.Seconds())
		f.filled = f.filled*decay + float64(f.free-free)
		f.elapsed = f.elapsed*decay + seconds
	}
	f.free = free
	f.measuredAt = now

	out.Total = &total
	out.Free = &free
	if f.filled > 0 && f.elapsed >= minFillHistory.Seconds() {
		if seconds := float64(free) * f.elapsed / f.filled; seconds < maxUntilFull.Seconds() {
			out.UntilFullMs = new(int64(seconds) * 1000)
		}
	}
}

// addIO fills in the device's activity since the previous call. await is computed as by iostat.
func (f *fileSystem) addIO(out *pgview.FileSystem, disk blockdevice.Diskstats, interval time.Duration) {
	a := f.io
	b := &disk.IOStats
	f.io = b
	out.Device = disk.DeviceName
	if a == nil || b.ReadSectors < a.ReadSectors || b.WriteSectors < a.WriteSectors {
		return
	}

	out.Read = new(int64(float64(b.ReadSectors-a.ReadSectors)/interval.Seconds()) * sectorSize)
	out.Write = new(int64(float64(b.WriteSectors-a.WriteSectors)/interval.Seconds()) * sectorSize)
	if requests := int64(b.ReadIOs + b.WriteIOs - a.ReadIOs - a.WriteIOs); requests > 0 {
		ms := uint32(b.ReadTicks + b.WriteTicks - a.ReadTicks - a.WriteTicks) // the kernel prints 32 bits
		out.AwaitMs = new(math.Round(100*float64(ms)/float64(requests)) / 100)
	}
}

// fileSystems holds the file systems that instances use, by device number.
type fileSystems map[uint64]*fileSystem

func (all fileSystems) use(d directory) {
	if d.Path == "" {
		return
	}
	if all[d.Device] == nil {
		all[d.Device] = &fileSystem{}
	}
	all[d.Device].path = d.Path
	all[d.Device].used = true
}

// sample measures the file systems that were passed to use since the last call, and forgets the others. A file system
// without a block device of its own, such as Btrfs or NFS, has no I/O values.
func (all fileSystems) sample(
	devices blockdevice.FS, now time.Time, interval time.Duration, expired <-chan struct{},
) map[uint64]pgview.FileSystem {
	for device, f := range all {
		if !f.used {
			delete(all, device)
			continue
		}
		f.used = false
		f.startStatfs(now)
	}
	if len(all) == 0 {
		return nil
	}

	disks, _ := devices.ProcDiskstats() // without it, the I/O values are missing
	samples := make(map[uint64]pgview.FileSystem, len(all))
	for device, f := range all {
		var out pgview.FileSystem
		for _, disk := range disks {
			if unix.Mkdev(disk.MajorNumber, disk.MinorNumber) == device {
				f.addIO(&out, disk, interval)
			}
		}
		if out.Device == "" {
			f.io = nil
		}

		if stat, _ := f.space.finish(expired); stat != nil {
			f.addSpace(&out, int64(stat.Blocks)*stat.Frsize, int64(stat.Bavail)*stat.Frsize, now)
		}
		samples[device] = out
	}
	return samples
}
