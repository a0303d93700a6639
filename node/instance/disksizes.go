package instance

import (
	"fmt"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/userfs"
)

// diskSize is the size of a file system of an instance.
type diskSize struct {
	total  int64            // in bytes; 0 if unknown
	volume model.VolumeKind // empty unless the file system is a volume
}

// bytes allows for a volume that has grown.
func (s diskSize) bytes(c *model.Cluster) int64 {
	if s.volume == "" {
		return s.total
	}
	return max(s.total, c.VolumeBytes(s.volume))
}

// grownTo returns s with a new total if that is over a tenth larger. The size of a file system that shares its disk, as
// in ZFS, changes all the time, and must not cause a reload each time.
func (s diskSize) grownTo(total int64) diskSize {
	if total > s.total+s.total/10 {
		s.total = total
	}
	return s
}

// diskSizes derives the defaults of an instance's parameters from the file systems that hold it.
type diskSizes struct {
	data, wal diskSize
	walApart  bool // otherwise they are the same
}

func (d Disks) measureSizes(instance, dataRoot, walRoot string) diskSizes {
	measure := func(root string, kind model.VolumeKind) diskSize {
		space, _ := userfs.Own.Space(root) // the size is then unknown
		size := diskSize{total: space.Total}
		if d.isVolume(root, VolumeName(instance, kind)) {
			size.volume = kind
		}
		return size
	}

	data := measure(dataRoot, model.DataVolume)
	if walRoot == "" {
		return diskSizes{data: data, wal: data}
	}
	return diskSizes{data: data, wal: measure(walRoot, model.WALVolume), walApart: true}
}

// slotLimit returns the default of max_slot_wal_keep_size, or "" for the usual one. The slots of absent standbys must
// not fill the primary's disk, so they may retain 1/8 of it, at most 64 GB.
func (s diskSizes) slotLimit(c *model.Cluster) string {
	if s.wal.bytes(c) == 0 {
		return ""
	}
	return fmt.Sprintf("%dMB", min(64<<30, s.wal.bytes(c)/8)>>20)
}

// limits gives the temporary files of a process a quarter of the disk, which suffices to index most tables that fit.
// The WAL between checkpoints gets an eighth, or a quarter of a volume or of a disk for WAL.
func (s diskSizes) limits(c *model.Cluster) config.DiskLimits {
	limits := config.DiskLimits{
		Temporary:   s.data.bytes(c) / 4,
		WAL:         s.wal.bytes(c) / 8,
		TunedWAL:    c.IsTuned("max_wal_size"),
		TunedMinWAL: c.IsTuned("min_wal_size"),
	}
	if s.walApart || s.wal.volume != "" {
		limits.WAL *= 2
	}
	return limits
}
