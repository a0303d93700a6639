package monitor

import (
	"math"
	"path/filepath"
	"syscall"
	"time"

	"github.com/prometheus/procfs/blockdevice"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	sectorSize = 512 // the unit of /proc/diskstats, whatever the device uses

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

	files userfs.Files // of the instance's OS user
}

func statDirectory(files userfs.Files, path string) directory {
	info, err := files.Stat(path)
	if err != nil {
		return directory{}
	}
	if target, err := files.Readlink(path); err == nil && filepath.IsAbs(target) {
		path = target
	}
	return directory{Path: path, Device: info.Sys().(*syscall.Stat_t).Dev, files: files}
}

// fileSystem samples the space and I/O of one file system, however many instances it holds.
type fileSystem struct {
	dir   directory // any directory on it
	used  bool      // by an instance, in this sample
	space task[userfs.Space]
	io    *blockdevice.IOStats

	free       int64
	measuredAt time.Time
	// filled and elapsed decay at the same rate. Their quotient is bytes per second.
	filled, elapsed float64
}

func (f *fileSystem) startStatfs(now time.Time) {
	if dir := f.dir; !f.space.running() {
		f.space.start(now, func() userfs.Space {
			space, _ := dir.files.Space(dir.Path) // the size is then unknown
			return space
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
	all[d.Device].dir = d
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

		if space, _ := f.space.finish(expired); space.Total > 0 {
			f.addSpace(&out, space.Used+space.Free, space.Free, now)
		}
		samples[device] = out
	}
	return samples
}
