package placement

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// A new instance needs this much for an empty data directory and its first WAL.
const (
	minFreeBytes  = 512 << 20
	minFreeInodes = 5000
)

// lowDisks returns the disks of h that are low on space and would get the data or WAL of a new instance.
func (h Host) lowDisks(spec *model.ClusterSpec) (low []model.DiskUsage) {
	for _, d := range h.Room.Disks {
		getsData := slices.Contains(d.Pools, h.PoolFor(spec.Pool))
		getsWAL := spec.WALVolume.Pool != "" && slices.Contains(d.Pools, spec.WALVolume.Pool)
		if d.Low && (getsData || getsWAL) {
			low = append(low, d)
		}
	}
	return low
}

// isFull reports whether a disk that is low on space is of no use even as a last resort.
func isFull(d model.DiskUsage) bool {
	return d.FreeBytes < minFreeBytes || d.Percent() >= 99 || d.Inodes > 0 && d.FreeInodes < minFreeInodes
}
